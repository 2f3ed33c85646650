"""Measure the detection rate and the false-positive rate of the diagnosis on many short training runs.

    python -m benchmarks.results.faults --out FOLDER --wide [--weights FILE --arch small] [--minutes 60]
    python -m benchmarks.results.faults --out FOLDER [--draws judging] [--jobs 2] [--sound 60] [--each 10]

`--wide` samples varied settings (`fault_data.py`): KITTI's layout with ground truth at 1 to 25% of
the pixels, VIPER's layout, static cameras, datasets of 20 pairs, batches of 1 to 6, crops of 96x192 to
288x960, pretrained weights and bfloat16. It trains the ruined runs first, and then interleaves the healthy
runs and the runs with an injected fault, so that any prefix is a fair sample. Without `--wide`, all runs use
the procedural world, and `--draws` selects one of four independent samples of settings.

Finished runs are not repeated, so the same command resumes an interrupted measurement. `--minutes 0` only
applies the current rules to the stored runs. The command writes FOLDER/faults.json and prints the rates.
`fault_outcomes.py` checks whether a study would count such runs as broken.
"""

import json
import math
import multiprocessing
import shutil
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

import numpy as np
import torch
import tyro
from benchmarks.results.fault_data import Layout, data_root

from semraft.config import ModelConfig, RunConfig, load_config, parse_term
from semraft.config.recipes import RECIPES
from semraft.distributed import TrainingStopped
from semraft.results.diagnosis.ranking import ranked_causes
from semraft.results.diagnosis.record import Record, read_record
from semraft.results.diagnosis.verdict import judge
from semraft.runs.directory import HEALTH, VERDICT
from semraft.runs.evidence import read_evidence
from semraft.runs.outcome import find_outcome
from semraft.runs.schema import StepLine
from semraft.storage.records import read_lines
from semraft.studies.experiments.faults.altered_recipes import ALTERED_RECIPES
from semraft.studies.experiments.faults.altered_training import train
from semraft.studies.experiments.faults.fault_config import FAULTS, Fault, FaultConfig, fault_of

NAMED = {"v1-weight": ("term-too-heavy", "term-biased"), "v1-constant": ("term-biased",)}
"""The accepted causes, where they differ from the fault's name. V1 is biased at any high weight."""
NEAR_FRAC = 0.1
DRAWS = ("setting", "seen", "judged", "judging")
NEED_INVALID = ("invalid-zeros", "normalization")
"""Faults that have an effect only if some pixels lack ground truth."""
TERMS = (
    ("matching:0.5",),
    ("matching:0.5", "semantic-v1:0.2"),
    ("matching:0.5", "boundary-weight:0.2"),
    ("matching:0.5", "signed-distance:share=0.3,where=things,measure-after=20,ramp=20"),
    ("matching:0.3", "smoothness:share=0.1,measure-after=20"),
)


@dataclass(frozen=True, kw_only=True, slots=True)
class Options:
    out: Path
    draws: Literal["setting", "seen", "judged", "judging"] = "judging"
    jobs: int = 2
    sound: int | None = None
    """Number of healthy runs. Default: 60, or 200 with --wide."""
    each: int | None = None
    """Number of runs per fault. Default: 10, or 3 with --wide."""
    wide: bool = False
    weights: str = ""
    """Initial weights of half of the wide runs. Default: a tiny network that is trained for 200 steps."""
    arch: Literal["tiny", "small", "large"] = "tiny"
    """The architecture of these weights."""
    minutes: float = math.inf
    """Do not start a run after this many minutes."""
    ruined: int = 20
    """Number of wide runs whose configured learning rate is 100 to 10 000 times too high."""
    longer: int = 10
    """Number of healthy runs from scratch that are long enough to be compared with zero flow."""
    first: int = 0
    """Number of the first run of each kind. Thresholds are set on runs from 1000 on."""
    earlier: Path | None = None
    """A faults.json from another machine, whose verdicts are reused."""


def drawn(number: int, draws: str, fault: Fault) -> RunConfig:
    """Sample the configuration of a run on the procedural world. The result is deterministic."""
    rng = np.random.default_rng([number, DRAWS.index(draws), ("none", *FAULTS).index(fault)])
    base = ALTERED_RECIPES[f"fault-{fault if fault != 'none' else 'learning-rate'}"].config
    large = fault == "batch-norm" or (fault == "none" and number % 15 == 14)
    steps = int(rng.integers(50, 70)) if large else int(rng.integers(120, 180))
    batch = 2 if large else 4 if fault == "swapped-flow" else int(rng.integers(2, 6))
    height, width = int(rng.choice([64, 72, 80])), int(rng.choice([96, 104, 128]))
    terms = () if large else TERMS[int(rng.integers(len(TERMS)))]
    if fault in ("v1-weight", "v1-constant"):
        terms = (*TERMS[0], "semantic-v1:0.1")
    truth: Literal["all", "static"] = "static" if fault in NEED_INVALID or rng.random() < 0.5 else "all"
    world = replace(base.data.world, size=(height + 32, width + 56), seed=int(rng.integers(100, 10_000)))
    rate = float(np.exp(rng.uniform(np.log(1e-3), np.log(4e-3)))) * (0.1 if large else 1)
    model = ModelConfig(arch="large", batch_norm="freeze") if large else base.model
    return replace(
        base,
        seed=int(rng.integers(1_000_000)),
        data=replace(base.data, crop=(height, width), truth=truth, world=world, validation_pairs=8),
        model=model,
        loss=replace(base.loss, gamma=float(rng.choice([0.8, 0.85])), terms=tuple(map(parse_term, terms))),
        optim=replace(base.optim, steps=steps, batch=batch, learning_rate=rate),
        num_updates=2 if large else int(rng.integers(2, 5)),
        precision="float32",  # `auto` depends on the processor.
        health_every=0 if draws == "judging" else 30,
        altered=() if fault == "none" else (planted(fault, int(steps * rng.uniform(0.4, 0.7))),),
        saved_pairs=1,
    )


def planted(fault: Fault, step: int) -> str:
    return FaultConfig(kind=fault, step=step).text


CROPS = ((96, 192), (128, 256), (192, 384), (288, 960))
CROP_CHANCES = (0.6, 0.3, 0.08, 0.02)
LAYOUTS: tuple[Layout, ...] = ("kitti", "viper", "standing", "world")
SHOWN_IN: dict[str, tuple[Layout, ...]] = {
    "v1-weight": ("viper", "world"),
    "v1-constant": ("viper", "world"),
    "label-resize": ("viper", "world"),
    "flow-scale": ("kitti", "viper", "world"),
    "swapped-flow": ("kitti", "viper", "world"),
    "invalid-zeros": ("kitti", "world"),
    "normalization": ("kitti", "viper", "world"),
}
"""The layouts for faults that need labels, moving pixels or pixels without ground truth."""
EXACT = ("learning-rate", "batch-norm", "normalization", "half-overflow", "no-clipping", "optimizer-restart")
"""Faults that show within a single step, so that runs of 30 steps are enough."""
SLOW: dict[str, tuple[int, int, int]] = {
    "flow-scale": (60, 3, 6),
    "swapped-flow": (120, 4, 6),
    "v1-weight": (90, 2, 3),
    "v1-constant": (90, 2, 3),
}
"""Steps and batch-size range for faults that take many samples to detect. They use the smallest crop."""
MOST_PIXELS = 1.5e6
"""Limit of steps x batch size x crop pixels. Larger runs are shortened, but not below 30 steps."""


def drawn_wide(
    number: int, fault: Fault, out: Path, weights: str, arch: str, fine_tune: bool | None = None
) -> RunConfig:
    """Sample the configuration of a wide run deterministically, and generate its data if it is missing."""
    rng = np.random.default_rng([number, 99, ("none", *FAULTS).index(fault)])
    layout: Layout = rng.choice(SHOWN_IN.get(fault, LAYOUTS))
    large = fault == "batch-norm" or (fault == "none" and number % 20 == 19)
    # Ten times as slow on processors without native bfloat16.
    in_bfloat16 = number % 20 == 7 and not large and fault not in SLOW
    crop = CROPS[int(rng.choice(len(CROPS), p=CROP_CHANCES))]
    if large or in_bfloat16 or fault in SLOW:
        crop = CROPS[0]
    batch = 1 if large else int(rng.integers(1, 7))
    if in_bfloat16 or crop == CROPS[-1]:
        batch = min(batch, 2)
    truth_frac = float(rng.choice([0.01, 0.03, 0.08, 0.25]))
    fine_tuned = not large and rng.random() < 0.5
    if fine_tune is not None:
        fine_tuned = fine_tune and not large
    rate = float(np.exp(rng.uniform(np.log(1e-3), np.log(4e-3)))) * (0.1 if large or fine_tuned else 1)
    steps = 16 if large else 30 if fault in EXACT else int(rng.integers(60, 120))
    steps = max(min(steps, int(MOST_PIXELS / (batch * crop[0] * crop[1]))), min(steps, 30))
    if fault in SLOW:
        steps, fewest, most = SLOW[fault]
        batch = min(max(batch, fewest), most)
    # A term needs some steps to pull the flow toward its minimum.
    is_term_fault = fault in NAMED
    planted_frac = (0.2, 0.4) if is_term_fault else (0.4, 0.7)
    base = ALTERED_RECIPES["fault-learning-rate"].config
    terms: tuple[str, ...] = () if large or layout in ("kitti", "standing") else TERMS[int(rng.integers(3))]
    if is_term_fault:
        terms = (*TERMS[0], "semantic-v1:0.1")
    name = {"standing": "flying-chairs"}.get(layout, layout)
    root = "" if layout == "world" else str(data_root(out, layout, crop, truth_frac))
    few = rng.random() < 0.5
    world = replace(
        base.data.world,
        size=(crop[0] + 24, crop[1] + 48),
        seed=int(rng.integers(100, 10_000)),
        scenes=20 if few else 60,
    )
    return replace(
        base,
        seed=int(rng.integers(1_000_000)),
        data=replace(
            base.data,
            train=name,
            validation=("world",) if layout == "kitti" else (name,),  # KITTI is always validated in full.
            root=root,
            crop=crop,
            truth="static"
            if layout == "world" and (fault == "invalid-zeros" or rng.random() < 0.5)
            else "all",
            train_pairs=20 if few else None,
            world=world,
            validation_pairs=3,
            workers=0,
        ),
        model=(
            ModelConfig(arch="large", batch_norm="freeze")
            if large
            else replace(
                base.model, arch=arch if fine_tuned else "tiny", weights=weights if fine_tuned else ""
            )
        ),
        loss=replace(base.loss, terms=tuple(map(parse_term, terms))),
        optim=replace(base.optim, steps=steps, batch=batch, learning_rate=rate),
        num_updates=2 if large else int(rng.integers(2, 4)),
        validation_updates=2 if large else int(rng.integers(3, 7)),
        validate_every=max(steps // 4, 1),
        checkpoint_every=steps,
        # By default, a short run with two terms would log its gradients only once.
        health_every=10 if is_term_fault else 20,
        precision="bfloat16" if in_bfloat16 else "float32",
        altered=() if fault == "none" else (planted(fault, int(steps * rng.uniform(*planted_frac))),),
        saved_pairs=0,
    )


RUINED = "ruined"
RUINED_FACTORS = (100, 300, 1000, 3000, 10_000)
RUINED_OFFSET = 5000
"""Offset of the sample numbers, so that no ruined run shares its settings with a healthy run."""


def drawn_ruined(number: int, out: Path, weights: str, arch: str) -> RunConfig:
    """Return a run of the wide set whose configured learning rate is far too high.

    Ten consecutive numbers cover every factor, both fine-tuned and from scratch.
    """
    config = drawn_wide(RUINED_OFFSET + number, "none", out, weights, arch, fine_tune=number % 2 == 0)
    factor = RUINED_FACTORS[number // 2 % len(RUINED_FACTORS)]
    return replace(config, optim=replace(config.optim, learning_rate=factor * config.optim.learning_rate))


LONGER = "longer"
HEALTHY = ("none", LONGER)
COLUMNS = ("found", "named", "near")


def drawn_longer(number: int) -> RunConfig:
    """Return a healthy run from scratch of 200 to 300 steps, on small crops of the world."""
    config = drawn(15 * number, "judging", "none")  # Multiples of 15 never select the large network.
    steps = 200 + 50 * (number % 3)
    return replace(
        config,
        data=replace(config.data, workers=0),
        optim=replace(config.optim, steps=steps),
        validation_updates=config.num_updates,
        validate_every=50,
        checkpoint_every=steps,
    )


def made_weights(out: Path) -> str:
    """Train a tiny network on the world for 200 steps, and return the path of its weights."""
    run = out / "start"
    if not (run / "done").exists():
        base = RECIPES["world-base"].config
        world = replace(base.data.world, size=(120, 240), scenes=60)
        config = replace(
            base,
            data=replace(base.data, world=world, crop=(96, 192), validation_pairs=4, workers=0),
            optim=replace(base.optim, steps=200),
            precision="float32",
            saved_pairs=0,
        )
        shutil.rmtree(run, ignore_errors=True)
        train(config, run)
        (run / "done").touch()
    return str(run / "checkpoints" / "last.pt")


def one_run(task: tuple[int, Fault, Options, str, float]) -> None:
    number, fault, options, weights, until_s = task
    run = options.out / f"{fault}-{number:02d}"
    if (run / "done").exists() or time.time() > until_s:
        return
    if fault == RUINED:
        config = drawn_ruined(number, options.out, weights, options.arch)
    elif fault == LONGER:
        config = drawn_longer(number)
    elif options.wide:
        config = drawn_wide(number, fault, options.out, weights, options.arch)
    else:
        config = drawn(number, options.draws, fault)
    train_once(config, run)


def train_once(config: RunConfig, run: Path) -> None:
    """Train a run from its start on one thread, and keep only its records."""
    torch.set_num_threads(1)
    shutil.rmtree(run, ignore_errors=True)
    began_s = time.process_time()
    try:
        train(config, run)
    except TrainingStopped as error:
        print(error)
        if json.loads((run / VERDICT).read_text())["state"] not in ("diverged", "stopped"):
            raise  # A signal stopped the run, so it is not finished.
    for checkpoint in (run / "checkpoints").glob("*.pt"):
        checkpoint.unlink()
    (run / "done").write_text(f"{time.process_time() - began_s:.1f}\n")


def as_trained(record: Record) -> Record:
    """Return a record in which validation stops after as many iterations as training uses."""
    last = f"epe_iter_{record.config.num_updates - 1:03d}"
    validation = {}
    for split, series in record.validation.items():
        values = {name: curve for name, curve in series.values.items() if not last < name < "epe_iter_999"}
        validation[split] = replace(series, values=values | {"epe": series.get(last)})
    return replace(record, validation=validation)


def outcome_of(folder: Path) -> str:
    """Return the outcome of a stored run."""
    return find_outcome(read_evidence(folder)).kind


def judged(run: Path, fault: Fault) -> dict[str, Any]:
    """Diagnose a stored run with the current rules, and return its row of faults.json.

    Healthy runs are scored at the number of iterations that they were trained with. Some train with two and
    validate with up to six, and their flow really drifts in the extra iterations. The diagnosis reports
    this correctly, so these runs are counted separately (`undone`).
    """
    record = read_record(run)
    verdict = as_validated = judge(record)
    if fault == "none":
        verdict = judge(as_trained(record))
    planted = fault_of(load_config(run / "config.json").altered).step
    cause = verdict.causes[0].name if verdict.causes else ""
    likely = [entry.name for entry in ranked_causes(record, verdict, run) if entry.evidence_for]
    return {
        "run": run.name,
        "fault": fault,
        "planted": planted,
        "state": verdict.state,
        "first_step": verdict.first_step,
        "causes": [entry.name for entry in verdict.causes],
        "likely_cause": likely[0] if likely else None,
        "symptoms": [entry.name for entry in verdict.symptoms],
        "found": verdict.state != "healthy",
        "undone": (verdict.state, as_validated.state) == ("healthy", "worse"),
        "named": likely[:1] == ["rate-too-high"] if fault == RUINED else cause in NAMED.get(fault, (fault,)),
        "near": verdict.first_step is not None and abs(verdict.first_step - planted) <= NEAR_FRAC * planted,
        "watching_pct": read_lines(run / HEALTH, StepLine).records[-1]["watching_pct"],
        "outcome": outcome_of(run),
    }


def main(options: Options) -> None:
    sound = (200 if options.wide else 60) if options.sound is None else options.sound
    each = (3 if options.wide else 10) if options.each is None else options.each
    kinds: list[tuple[Fault, int]] = [("none", sound), *((fault, each) for fault in FAULTS)]
    if options.wide:
        kinds.insert(1, (LONGER, options.longer))
    options.out.mkdir(parents=True, exist_ok=True)
    weights = (options.weights or made_weights(options.out)) if options.wide else ""
    until_s = time.time() + 60 * options.minutes
    # Sort by the relative position within each kind, so that all kinds are equally far at any time.
    order = sorted((number / count, fault, number) for fault, count in kinds for number in range(count))
    if options.wide:
        order = [(0, RUINED, number) for number in range(options.ruined)] + order
        kinds.append((RUINED, options.ruined))
    order = [(part, fault, options.first + number) for part, fault, number in order]
    known = {row["run"]: row for row in json.loads(options.earlier.read_text())} if options.earlier else {}
    names = {(fault, number): f"{fault}-{number:02d}" for _, fault, number in order}
    tasks = [
        (number, fault, options, weights, until_s)
        for (fault, number), name in names.items()
        if name not in known
    ]
    if options.jobs == 1:
        list(map(one_run, tasks))
    else:
        with ProcessPoolExecutor(options.jobs, mp_context=multiprocessing.get_context("spawn")) as pool:
            list(pool.map(one_run, tasks))
    rows = []
    for (fault, _), name in names.items():
        if (options.out / name / "done").exists():
            rows.append(judged(options.out / name, fault))
        elif name in known:
            rows.append(known[name])
    (options.out / "faults.json").write_text(json.dumps(rows, indent=1) + "\n")
    print_table(rows, kinds)


def print_table(rows: list[dict[str, Any]], kinds: list[tuple[Fault, int]]) -> None:
    """Print a table of the rates for the finished runs."""
    print("| kind | runs | flagged | right cause first | step within 10% | wrong results |")
    print("| --- | --- | --- | --- | --- | --- |")
    for fault, count in kinds:
        of = [row for row in rows if row["fault"] == fault]
        columns = ("found",) if fault in HEALTHY else ("found", "named") if fault == RUINED else COLUMNS
        counts = " | ".join(str(sum(row[name] for row in of)) if name in columns else "" for name in COLUMNS)
        wrong = "; ".join(
            f"{row['run']}: {row.get('likely_cause') or ', '.join(row['causes']) or 'healthy'}"
            for row in of
            if (row["found"] if fault in HEALTHY else not all(row[name] for name in columns))
        )
        print(f"| {fault} | {len(of)} of {count} | {counts} | {wrong} |")
    undone = sum(row.get("undone", False) for row in rows)
    print(f"\n{undone} healthy runs are flagged only for iterations beyond those they were trained with")
    if rows:
        low, middle, high = np.percentile([row["watching_pct"] for row in rows], (0, 50, 100))
        print(f"monitoring took {low:.1f} to {high:.1f}% of the time, median {middle:.1f}%")


if __name__ == "__main__":
    main(tyro.cli(Options))
