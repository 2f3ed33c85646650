"""Copying values to the CPU. tests/e2e/test_another_device.py counts the synchronizations."""

import torch

from semraft.ops.fetch import start_copy_to_cpu


def test_a_copy_keeps_the_types_and_survives_a_change_of_the_tensors() -> None:
    tensors = [
        torch.ones(2, 3, requires_grad=True),
        torch.tensor(True),
        torch.tensor([0.1], dtype=torch.float64),
    ]
    expected = [tensor.detach().clone() for tensor in tensors]
    finish = start_copy_to_cpu(tensors)
    tensors[2].zero_()
    copies = finish()
    torch.testing.assert_close(copies, expected, rtol=0, atol=0)
    assert not copies[0].requires_grad
