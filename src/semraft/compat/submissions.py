"""The record that `semraft submit` stored up to release 0.9.0, which is a list of its arguments."""

from typing import Any

from semraft.models.network import FlowNetwork


def upgrade_record(old: list[Any], model: FlowNetwork, objects: str | None) -> dict[str, Any]:
    """Convert a list to the entries of a request, as far as the list has them.

    Args:
        model: The present network. Its settings stand for the arguments that were left at their defaults.
        objects: The fingerprint of the present objects, if there are any.
    """
    benchmark, root, tensors, num_updates, start, *rest = old
    revision = rest.pop()["revision"] if rest and isinstance(rest[-1], dict) else None
    max_side = rest.pop() if len(rest) % 2 else None
    # Without a finish, the list implies the one that the weights had in release 0.1.0.
    finish, fingerprint = rest or ("none" if model.validation_finish == "none" else "fused", None)
    request = {
        "benchmark": benchmark,
        "test set": root,
        "weights": tensors + (f"-{model.plugin['sha256'][:16]}" if model.plugin else ""),
        "options": {
            "num_updates": num_updates or model.validation_updates,
            "start": model.validation_start if start == "as-validated" else start,
            "finish": finish,
            "max_side": max_side,
        },
        "version of the refinement": revision,
    }
    return request if fingerprint == objects else request | {"objects": fingerprint}
