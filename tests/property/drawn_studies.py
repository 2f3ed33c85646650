"""Write the runs of a study with random scores, whose true comparisons are known."""

import csv
import json
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np

from semraft.config import RunConfig, changed, to_json
from semraft.losses.terms import TERMS
from semraft.studies.folder import store_study
from semraft.studies.study import Study, override
from tests.unit.results.analysis.fake_runs import make_environment

SPLITS = ("world-val", "kitti")
SCENES = [f"scene{number}" for number in range(8)]
LEVELS = (0.7, 0.85, 1.0, 1.0, 1.15, 1.3)
"""The errors of a variant. The noise is far smaller than their steps, and has no effect on a run's mean."""
ACCIDENTS = ("missing", "all missing", "stopped", "not finite", "exploded")
INITIAL_ERROR = 0.8
SHORT_STEPS = 12


@dataclass
class Drawn:
    """A study with the errors by variant and validation set, and the accidents by variant and seed."""

    study: Study
    variants: list[str]
    splits: tuple[str, ...]
    errors: dict[tuple[str, str], dict[str, float]] = field(default_factory=dict)
    accidents: dict[tuple[str, int], str] = field(default_factory=dict)

    def finished_seeds(self, variant: str) -> set[int]:
        lost = ("missing", "stopped")
        seeds = self.study.seeds if variant in self.variants else ()
        return {seed for seed in seeds if self.accidents.get((variant, seed)) not in lost}

    def is_testable(self, variant: str, other: str) -> bool:
        seeds = self.finished_seeds(variant) & self.finished_seeds(other)
        lengths = {self.study.variants[name].optim.steps for name in (variant, other)}
        has_accident = any((name, seed) in self.accidents for name in (variant, other) for seed in seeds)
        return len(seeds) >= 3 and len(lengths) == 1 and not has_accident

    def metrics(self, state: str, split: str, variant: str, other: str) -> set[str]:
        """Return the metrics in which a variant is truly `better` or `worse` than another."""
        ours, theirs = self.errors[variant, split], self.errors[other, split]
        sign = 1 if state == "worse" else -1
        return {name for name in ours if sign * (ours[name] - theirs[name]) > 0}

    def uses_labels(self, variant: str) -> bool:
        return any(
            term.where not in ("all", "unsupervised")
            or ("labels1" in TERMS[term.name].needs and term.labels != "none")
            for term in self.study.variants[variant].loss.terms
        )

    def has_idle_loss(self, variant: str) -> bool:
        config = self.study.variants[variant]
        return any(term.share and term.measure_after >= config.optim.steps for term in config.loss.terms)


def draw_outcome(study: Study, variants: list[str], rng: np.random.Generator) -> Drawn:
    if rng.random() < 0.2 and "optim.steps" not in study.may_differ:
        study = override(study, lambda config: changed(config, optim={"steps": SHORT_STEPS}))
    drawn = Drawn(study, variants, SPLITS[: rng.integers(1, 3)])
    metrics = sorted({study.metric, f"{study.metric.partition('_')[0]}_objects", "epe", "epe_objects"})
    for variant in variants:
        errors = dict.fromkeys(metrics, 1.0 if variant == study.base else rng.choice(LEVELS))
        for split in drawn.splits:
            if variant != study.base and rng.random() < 0.4:
                errors = {name: rng.choice(LEVELS) for name in metrics}
            drawn.errors[variant, split] = errors
    for accident in rng.choice(ACCIDENTS, rng.choice([0, 0, 1, 2])).tolist():
        variant = str(rng.choice(variants))
        seeds = study.seeds if accident == "all missing" else [int(rng.choice(study.seeds))]
        drawn.accidents |= {(variant, seed): accident.removeprefix("all ") for seed in seeds}
    if not any(map(drawn.finished_seeds, (study.base, *study.against.values()))):
        return draw_outcome(study, variants, rng)  # Without any reference, a study has no report.
    return drawn


def write_outcome(drawn: Drawn, folder: Path, rng: np.random.Generator) -> None:
    store_study(folder, drawn.study, drawn.variants)
    for variant in drawn.variants:
        errors = {split: drawn.errors[variant, split] for split in drawn.splits}
        for seed in drawn.study.seeds:
            accident = drawn.accidents.get((variant, seed), "")
            if accident != "missing":
                config = drawn.study.job_config(variant, seed)
                write_run(folder / "runs" / f"{variant}-seed{seed}", config, errors, accident, rng)


def write_run(
    run: Path, config: RunConfig, errors: dict[str, dict[str, float]], accident: str, rng: np.random.Generator
) -> None:
    run.mkdir(parents=True)
    environment = make_environment(seed=config.seed)
    environment["data"]["validation"] = {split: {"ids": SCENES, "fingerprint": "f0"} for split in errors}
    environment["data"]["left_out"] = []
    step = config.optim.steps // 2 if accident == "stopped" else config.optim.steps
    pixels = {"valid": 6000, "valid_objects": 900, "valid_moving": 600}
    lines = []
    rows = []
    for split, own in errors.items():
        means = {name: error * (30 if accident == "exploded" else 1) for name, error in own.items()}
        noise = rng.normal(0, 0.002, len(SCENES))
        for scene, offset in zip(SCENES, noise - noise.mean(), strict=True):
            scores = {name: mean + offset for name, mean in means.items()}
            rows.append({"split": split, "id": scene, "scene": scene, **pixels, **scores})
        logged = dict.fromkeys(means) | {"non_finite": 7} if accident == "not finite" else means
        if config.validate_start:
            lines.append({"step": 0, "split": split, **pixels, **dict.fromkeys(own, INITIAL_ERROR)})
        lines.append({"step": step, "split": split, **pixels, **logged})
    (run / "config.json").write_text(to_json(config), "utf-8")
    (run / "environment.json").write_text(json.dumps(environment), "utf-8")
    (run / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines), "utf-8")
    with (run / "per_sample.csv").open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([rows[0], *(row.values() for row in rows)])
