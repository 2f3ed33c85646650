"""Count the right, the missing and the wrong causes that `semraft diagnose --experiments` finds in real runs.

    python -m benchmarks.results.causes --out FOLDER [--first 200] [--groups 3] [--kinds KIND ...]

Each group trains one short run of each of KINDS, with its own seed, scenes and strength of the fault. A cause
is right if the first cure and every violated invariant are true of the run. It is wrong if one of them is
not, even if that is a lower rate that only holds the error.

All runs train in this process, and a group takes about three minutes of one core. The same command resumes.
"""

import io
from collections import Counter
from concurrent.futures import Future
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import numpy as np
import torch
import tyro

from semraft.cli.main import run as run_command
from semraft.config import RunConfig, changed, to_json, with_terms
from semraft.config.recipes import WORLD
from semraft.results.diagnosis.diagnose import Diagnosis, diagnose
from semraft.results.diagnosis.record import read_record
from semraft.runs.evidence import read_evidence
from semraft.studies.experiments import FailedRun, train_repetitions
from semraft.studies.job import Job, training_command

KINDS = {
    "sound": (),
    "sound-two-terms": (),
    "heavy-v1": ("semantic-v1",),
    "heavy-beside-harmless": ("smoothness",),
    "high-rate": ("rate",),
    "late-term": ("semantic-v1",),
    "late-rate": ("rate",),
    "late-zeros": ("invalid-zeros",),
}
"""The words of which a true change or invariant has one."""
VERDICTS = ("right", "missing", "wrong", "no failure")


def draw_run(kind: str, number: int) -> RunConfig:
    """Sample a fine-tuning of the included weights. The result is deterministic."""
    rng = np.random.default_rng([number, list(KINDS).index(kind)])
    is_late = kind.startswith("late")
    steps = 60 if is_late else 30
    world = {"size": (80, 128), "scenes": 24, "seed": int(rng.integers(100, 10_000))}
    config = changed(
        WORLD,
        seed=int(rng.integers(1_000_000)),
        data={"crop": (64, 96), "truth": "all", "validation_pairs": 8, "workers": 0, "world": world},
        model={"arch": "small", "weights": "small"},
        loss={"terms": ()},
        optim={"steps": steps, "batch": 1, "learning_rate": 1e-4, "ema": 0.0},
        num_updates=2,
        validation_updates=2,
        validate_every=15 if is_late else 10,
        log_every=5,
        precision="float32",
        device="cpu",
        saved_pairs=0,
    )
    weight, rate_times = np.exp(rng.uniform(np.log([100, 20]), np.log([1000, 300]))).tolist()
    match kind:
        case "sound-two-terms":
            return with_terms(config, "semantic-v1:0.5", "census:0.1")
        case "heavy-v1":
            return with_terms(config, f"semantic-v1:{weight:.0f}")
        case "heavy-beside-harmless":
            return with_terms(config, "semantic-v1:0.5", f"smoothness:{3 * weight:.0f}")
        case "high-rate":
            return changed(with_terms(config, "semantic-v1:1"), optim={"learning_rate": rate_times * 1e-4})
        case "late-term":
            return with_terms(config, f"semantic-v1:share={weight / 10:.0f},measure-after=23")
        case "late-rate":
            return changed(with_terms(config, "semantic-v1:1"), altered=("learning-rate@31",))
        case "late-zeros":
            return changed(config, data={"truth": "static"}, altered=("invalid-zeros@31",))
    return config


def run_quietly(words: list[str]) -> int:
    with redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
        return run_command(words)


def train_here(job: Job) -> Future[int]:
    """Train a job in this process, because a new process takes longer to start than the job takes."""
    future: Future[int] = Future()
    future.set_result(run_quietly(training_command(job)[3:]))
    return future


def has_ended(run: Path) -> bool:
    return read_record(run).is_finished or read_evidence(run).halt is not None


def examine(run: Path) -> Diagnosis:
    """Train the missing experiments of a run, and return its diagnosis."""
    if (diagnosis := diagnose(run)).command:
        with redirect_stderr(io.StringIO()):
            train_repetitions(FailedRun(diagnosis, {}), train_here)
    return diagnose(run)


def score(diagnosis: Diagnosis, true_words: tuple[str, ...]) -> tuple[str, list[str]]:
    """Return an entry of VERDICTS, and the changes that cure the run."""
    results = diagnosis.experiments.results if diagnosis.experiments else ()
    cures = [result.change.text for result in results if result.cures]
    named = [*cures[:1], *(f"{cause.name} {cause.term}" for cause in diagnosis.verdict.causes)]
    if not named:
        return "missing" if diagnosis.experiments else "no failure", cures
    return "right" if all(any(word in text for word in true_words) for text in named) else "wrong", cures


def main(out: Path, first: int = 200, groups: int = 3, kinds: tuple[str, ...] = tuple(KINDS)) -> None:
    """The method was developed on the groups below 200."""
    torch.set_num_threads(1)
    out.mkdir(parents=True, exist_ok=True)
    counts = Counter[tuple[str, str]]()
    print("| run | outcome | repeated steps | verdict | cures |\n| --- | --- | --- | --- | --- |")
    for number in range(first, first + groups):
        for kind in kinds:
            run = out / f"{kind}-{number}"
            if not run.exists():
                run.with_suffix(".json").write_text(to_json(draw_run(kind, number)), "utf-8")
                run_quietly(["train", "--from", str(run.with_suffix(".json")), "--out", str(run)])
            elif not has_ended(run):
                run_quietly(["train", "--resume", str(run)])
            if not has_ended(run) or (diagnosis := examine(run)).command:
                raise SystemExit(f"{run} or its experiments are unfinished")
            verdict, cures = score(diagnosis, KINDS[kind])
            counts[kind, verdict] += 1
            stretch = diagnosis.experiments and diagnosis.experiments.stretch
            steps = f"{stretch.start + 1} to {stretch.end}" if stretch else ""
            cells = (run.name, diagnosis.outcome, steps, verdict, "; ".join(cures))
            print(f"| {' | '.join(cells)} |", flush=True)
    print(f"\n| kind | {' | '.join(VERDICTS)} |\n| --- | --- | --- | --- | --- |")
    for kind in kinds:
        print(f"| {kind} | {' | '.join(str(counts[kind, verdict]) for verdict in VERDICTS)} |")


if __name__ == "__main__":
    tyro.cli(main, description=__doc__)
