"""The precision of a pass does not depend on the caller or on other threads."""

from contextlib import ExitStack

import pytest
import torch

from semraft.ops.kernels.backends import autocast, exact_float32
from tests.systems import run_python
from tests.torch_state import convolves_in_tf32

CPU = torch.device("cpu")


def test_tf32_stays_off_until_the_last_of_two_overlapping_passes_ends():
    with ExitStack() as first:
        first.enter_context(exact_float32(torch.device("cuda")))
        with exact_float32(torch.device("cuda")):
            first.close()
            assert not convolves_in_tf32()
    assert torch.backends.cudnn.allow_tf32


def test_a_cpu_does_not_multiply_float32_in_bfloat16(request):
    request.addfinalizer(lambda: setattr(torch.backends.mkldnn.matmul, "fp32_precision", "none"))
    torch.backends.mkldnn.matmul.fp32_precision = "bf16"
    with autocast(CPU, "float32"):
        assert torch.backends.mkldnn.matmul.fp32_precision == "ieee"
    assert torch.backends.mkldnn.matmul.fp32_precision == "bf16"


def test_a_pass_does_not_read_the_weights_that_its_caller_has_cast():
    layer = torch.nn.Linear(2, 2, bias=False)
    with torch.autocast("cpu", torch.bfloat16):
        layer(torch.ones(1, 2))
        layer.weight.data.zero_()
        with autocast(CPU, "bfloat16"):
            assert not layer(torch.ones(1, 2)).any()


TANH_AFTER_IMPORT = """
import os, numpy, torch, semraft.models.raft

os.environ["MKL_VML_DEBUG_CPU_TYPE"] = "9"
values = torch.linspace(-3, 3, 1000)
print(abs(values.tanh().numpy() - numpy.tanh(values.double().numpy())).max())
"""


@pytest.mark.extended
def test_mkl_detects_the_processor_before_any_network_runs():
    """If the detection is still to come, the variable gives it the code that a racing thread would read."""
    assert float(run_python(TANH_AFTER_IMPORT)) < 4 * torch.finfo(torch.float32).eps


INHERITED_PRECISIONS = """
import torch
from torch import backends
from semraft.ops.kernels.backends import exact_float32

cuda = torch.device("cuda")
operations = backends.cudnn.conv, backends.cuda.matmul, backends.mkldnn.conv, backends.mkldnn.matmul

def under_each_main_switch():
    found = []
    for backends.fp32_precision in ("ieee", "tf32", "none"):
        found += [one.fp32_precision for one in (*operations, backends.cudnn.rnn)]
    return found

def check():
    expected = under_each_main_switch()
    for backends.fp32_precision in ("none", "tf32", "bf16", "ieee"):
        with exact_float32(cuda):
            assert {one.fp32_precision for one in operations} <= {"ieee", "none"}
        assert under_each_main_switch() == expected

check()
for switch in (backends.cudnn, backends.mkldnn.conv, backends.cuda.matmul):
    switch.fp32_precision = "tf32"
    check()
    switch.fp32_precision = "none"
backends.cuda.matmul.allow_tf32 = True
check()
with exact_float32(cuda):
    USE_THE_OLDER_SWITCH
    assert backends.cudnn.conv.fp32_precision == "ieee"
print(backends.cudnn.allow_tf32)
check()
"""


@pytest.mark.extended
@pytest.mark.parametrize("use", ["with backends.cudnn.flags(): pass", "assert not backends.cudnn.allow_tf32"])
def test_inherited_precisions_stay_inherited_and_the_older_switch_stays_readable(use):
    """Only a new process has cuDNN's default."""
    assert run_python(INHERITED_PRECISIONS.replace("USE_THE_OLDER_SWITCH", use)).strip() == "True"
