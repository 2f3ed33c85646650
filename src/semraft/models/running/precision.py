"""The choice of the precision in which a device runs a network."""

from typing import cast, get_args

import torch
import torch.distributed

from semraft.config import Precision
from semraft.distributed import local_rank
from semraft.system.memory import keep_freed_memory as keep_freed_memory
from semraft.system.notices import option, warn


def choose_precision(name: str, device: torch.device) -> Precision:
    """Resolve a precision name. `auto` is bfloat16 if the hardware multiplies it natively.

    Otherwise `auto` is float16 on a CUDA device and float32 elsewhere.

    Raises:
        ValueError: The name is unknown, or it is float16 on a CPU, where float16 has no advantage.
    """
    if name == "auto":
        if device.type == "cuda":
            return "float16" if _emulates_bfloat16(device) else "bfloat16"
        return "bfloat16" if _cpu_has_bfloat16() else "float32"
    if name == "float16" and device.type == "cpu":
        raise ValueError("precision float16 needs a GPU: use bfloat16 or float32 on a CPU")
    if name not in get_args(Precision):
        raise ValueError(f"unknown precision {name!r}: use auto, {', '.join(get_args(Precision))}")
    if name == "bfloat16" and _emulates_bfloat16(device) and local_rank() == 0:
        warn(
            f"{device} has no fast convolutions in bfloat16: {option('precision', 'float16')} suits it better"
        )
    return cast(Precision, name)


def _emulates_bfloat16(device: torch.device) -> bool:
    """Check whether a device is a GPU before Ampere, on which torch does not use cuDNN for bfloat16."""
    return device.type == "cuda" and torch.cuda.get_device_capability(device) < (8, 0)


def _cpu_has_bfloat16() -> bool:
    """Check whether the CPU multiplies bfloat16 numbers natively."""
    known = torch.cpu.get_capabilities()
    return bool(known.get("avx512_bf16") or known.get("amx_bf16"))
