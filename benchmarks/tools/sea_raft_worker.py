"""Run semraft's or ptlflow's SEA-RAFT on request. `sea_raft_parity.py` starts this module.

It imports only torch and the one implementation, so that ptlflow can have an environment of its own. Each
line of the input is a request in JSON, which is answered with a line once its result is saved.
"""

import json
import sys
from pathlib import Path

import numpy as np
import torch
from torch import Tensor, nn
from torch.nn import functional as F

GAMMA = 0.85


def make_frames(height: int, width: int) -> list[np.ndarray]:
    """Create two frames of a smooth random texture that moves by 5 x 2 pixels."""
    noise = torch.rand(1, 3, height // 4 + 4, width // 4 + 4, generator=torch.Generator().manual_seed(0))
    texture = (255 * F.interpolate(noise, scale_factor=4, mode="bilinear"))[0].permute(1, 2, 0).byte().numpy()
    return [texture[y : y + height, x : x + width].copy() for y, x in ((0, 0), (2, 5))]


def make_batch(frames: list[np.ndarray]) -> tuple[Tensor, Tensor, Tensor]:
    """Return the frames as (2, 3, H, W), a ground truth and its valid pixels."""
    images = torch.from_numpy(np.stack(frames)).permute(0, 3, 1, 2).float().contiguous()
    generator = torch.Generator().manual_seed(1)
    flow = torch.randn(1, 2, *images.shape[2:], generator=generator) - torch.tensor([5, 2]).view(2, 1, 1)
    return images, flow, torch.rand(1, *images.shape[2:], generator=generator) > 0.2


@torch.no_grad()
def randomize(model: nn.Module) -> None:
    """Replace the constant initial values of the norms, biases and layer scales, which hide mistakes."""
    for name, value in model.state_dict().items():
        if value.ndim == 1 and name.endswith(("running_var", "weight")):
            value.uniform_(*((0.6, 1.4) if name.endswith("running_var") else (0.5, 1.0)))
        elif value.ndim == 1:
            value.normal_(0, 0.5 if name.endswith(("gamma", "scale")) else 0.1)


class Reference:
    """ptlflow's network. It writes the random weights that both sides use."""

    def __init__(self, size: str, weights: Path) -> None:
        # This import makes torchvision, which ptlflow needs, work beside the CPU build of torch.
        import benchmarks.tools.torchvision_here  # noqa: F401

        # isort: split
        import ptlflow

        torch.manual_seed(0)
        # ptlflow 0.4.2 modifies `block_dims`, which fails for its default, a tuple.
        self.model = ptlflow.get_model_reference(f"sea_raft_{size}")(block_dims=[64, 128, 256], gamma=GAMMA)
        randomize(self.model)
        torch.save({"state_dict": self.model.state_dict()}, weights)

    @torch.inference_mode()
    def pair(self, frames: list[np.ndarray]) -> dict[str, Tensor]:
        """Predict a pair. ptlflow expects BGR in 0..1."""
        images = torch.from_numpy(np.stack(frames)).permute(0, 3, 1, 2).contiguous().flip(1) / 255
        return {"flow": self.model.eval()({"images": images[None]})["flows"][0, 0].permute(1, 2, 0)}

    def step(self, frames: list[np.ndarray]) -> dict[str, Tensor]:
        """Compute the loss and its gradients, with batch statistics."""
        images, flow, valid = (values.to(self.model.dtype) for values in make_batch(frames))
        inputs = {"images": images.flip(1)[None] / 255, "flows": flow[None], "valids": valid[None, None]}
        self.model.train().zero_grad()
        loss = self.model.loss_fn(self.model(inputs), inputs)
        loss.backward()
        gradients = self.model.named_parameters(remove_duplicate=False)
        return {"loss": loss.detach(), **{name: weight.grad for name, weight in gradients}}


class Ours:
    """semraft's network, through the functions that users call."""

    def __init__(self, size: str, weights: Path) -> None:
        import semraft

        self.model = semraft.load(weights, arch=f"sea-raft-{size}")
        self.model.recompute = "auto"  # As in `semraft train`.

    def pair(self, frames: list[np.ndarray]) -> dict[str, Tensor]:
        """Predict a pair."""
        import semraft

        return {"flow": torch.from_numpy(np.asarray(semraft.predict(self.model, *frames)))}

    def step(self, frames: list[np.ndarray]) -> dict[str, Tensor]:
        """Compute the loss and its gradients, with batch statistics."""
        from semraft.losses import laplace_mixture
        from semraft.models.layouts import names

        images, flow, valid = (values.to(next(self.model.parameters())) for values in make_batch(frames))
        self.model.train().zero_grad()
        prediction = self.model(*images[:, None])
        loss = laplace_mixture(prediction.flows, prediction.mixtures, flow, valid, GAMMA)
        loss.backward()
        reference_names = names("princeton", self.model.arch)
        gradients = {reference_names[name]: weight.grad for name, weight in self.model.named_parameters()}
        return {"loss": loss.detach(), **gradients}


def main() -> None:
    """Answer requests until the input ends."""
    side, size, weights = sys.argv[1:]
    answers, sys.stdout = sys.stdout, sys.stderr  # Libraries may print.
    torch.set_num_threads(1)
    network = {"reference": Reference, "ours": Ours}[side](size, Path(weights))
    print("{}", file=answers, flush=True)
    for line in sys.stdin:
        request = json.loads(line)
        frames = make_frames(*request["size"])
        network.model.to(getattr(torch, request["dtype"]))
        torch.save(getattr(network, request["task"])(frames), request["out"])
        print("{}", file=answers, flush=True)


if __name__ == "__main__":
    main()
