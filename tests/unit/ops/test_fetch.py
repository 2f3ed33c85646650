"""Copying values to the CPU. tests/e2e/test_another_device.py counts the synchronizations."""

import torch

from semraft.ops.fetch import copy_to_cpu


def test_what_is_on_the_cpu_stays_as_it_is() -> None:
    value = torch.ones(2, requires_grad=True)
    (found,) = copy_to_cpu([value])
    assert found.data_ptr() == value.data_ptr()
    assert not found.requires_grad
    assert copy_to_cpu([]) == []
