"""`--altered unscaled-mask` trains as if RAFT's factor 0.25 were missing, and stores an ordinary RAFT."""

import json
import shutil

import pytest
import torch

import semraft
from semraft.cli import main
from semraft.config import changed
from semraft.config.recipes import RECIPES
from semraft.distributed import OutOfTime
from semraft.models.update import MaskHead
from semraft.studies.built_in.original import VIPER
from semraft.training import loop
from semraft.training.faults.unscaled_mask import remove_factor
from semraft.training.request import RunRequest
from semraft.training.state import initial_state

# With these values, a wrong weight decay, epsilon or clipping of the last layer would change the flow.
PLAIN = changed(
    RECIPES["world-semantic-v1"].config,
    data={"crop": (64, 72), "validation_pairs": 1, "workers": 0, "world": {"size": (64, 96)}},
    model={"recompute": "ends"},
    optim={"steps": 4, "batch": 2, "weight_decay": 1.0, "epsilon": 1e-4, "clip_norm": 0.1, "ema": 0.5},
    num_updates=2,
    validation_updates=2,
    device="cpu",
    precision="float32",
)
UNSCALED = changed(PLAIN, altered=("unscaled-mask",))


@torch.no_grad()
def predict(run, images):
    return semraft.load(run / "checkpoints/last.pt", device="cpu")(*images, num_updates=2).flows[-1]


def first_line(file):
    return json.loads(file.read_text("utf-8").splitlines()[0])


@pytest.mark.slow
def test_a_resumed_run_gives_the_flow_of_a_raft_without_the_factor(tmp_path, monkeypatch, generator):
    images = 255 * torch.rand(2, 2, 3, 64, 96, generator=generator)
    with monkeypatch.context() as patch:
        with_factor = MaskHead.forward
        patch.setattr(MaskHead, "forward", lambda *arguments: 4 * with_factor(*arguments))
        plain = loop.train(RunRequest(PLAIN, tmp_path / "plain"))
        expected = predict(plain, images)
    with pytest.raises(OutOfTime):
        loop.train(RunRequest(UNSCALED, tmp_path / "altered", max_minutes=0))
    altered = loop.train(RunRequest(UNSCALED, tmp_path / "altered", resume=True))

    assert torch.equal(predict(altered, images), expected)
    assert not torch.allclose(predict(plain, images), expected)
    top_logits = {first_line(run / "pulse.jsonl")["upsampling_top_logit"] for run in (plain, altered)}
    assert len(top_logits) == 1

    # The enlarged layer neither looks like an oversized update, nor unpairs the runs of a study.
    of_plain, of_altered = (first_line(run / "health.jsonl") for run in (plain, altered))
    moved = [name for name in of_plain if name.startswith("moved_")]
    assert max(of_altered[name] / of_plain[name] for name in moved) < 4
    records = [json.loads((run / "environment.json").read_text("utf-8")) for run in (plain, altered)]
    assert records[0]["fingerprints"] == records[1]["fingerprints"]

    # A second stage does not enlarge the layer again, even from a checkpoint outside its run.
    copy = shutil.copy(altered / "checkpoints/last.pt", tmp_path)
    state = initial_state(PLAIN, torch.device("cpu"))
    bias = state.model.mask_head.layers[-1].bias
    converted = tmp_path / "converted.pt"
    assert main.run(["convert", str(plain), str(converted), "--unscaled-mask"]) == 0
    for weights, factor in ((plain, 4), (altered, 1), (copy, 1), (converted, 1)):
        expected = factor * bias
        remove_factor(str(weights), state)
        assert torch.equal(bias, expected)


def test_only_the_committed_runs_with_v1_lack_the_factor():
    assert [name for name, one in VIPER.variants.items() if "unscaled-mask" in one.altered] == [
        "as-committed"
    ]
    assert VIPER.against["as-committed"] == "as-committed-base"
    assert VIPER.variants["as-committed"].loss == VIPER.variants["as-it-was"].loss
    assert VIPER.variants["as-committed-base"].loss == VIPER.variants["as-it-was-base"].loss
