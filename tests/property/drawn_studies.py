"""Write the runs of a study with random scores, whose true comparisons are known."""

import csv
import json
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from semraft.config import RunConfig, changed, to_json
from semraft.losses.terms import TERMS
from semraft.runs.pair_scores import write_pair_scores
from semraft.storage.atomic import json_ready
from semraft.studies.plan import prepare, prepare_initial
from semraft.studies.study import Study, override
from tests.unit.results.analysis.fake_runs import make_environment

SPLITS = ("world-val", "kitti")
SCENES = [f"scene{number}" for number in range(8)]
LEVELS = (0.7, 0.85, 1.0, 1.0, 1.15, 1.3)
"""The errors of a variant. The noise is far smaller than their steps, and has no effect on a run's mean."""
UNFINISHED = ("missing", "interrupted", "diverged")
BREAKS = ("diverged", "worsened", "exploded", "not finite")
"""The first two have a diagnosis. All of them follow the validation in the middle of the run."""
ACCIDENTS = ("missing", "interrupted", *BREAKS, "overfitted", "all missing", "all diverged", "all worsened")
"""An overfitted run has the validations of a worsened one, but its training error falls."""
DIAGNOSES = {"diverged": ("diverged", "non-finite"), "worsened": ("worse", "worsening")}
EARLIER_TIMES = 1.2
"""The factor of the errors in the middle of a run."""
PIXELS = {"valid": 6000, "valid_objects": 900, "valid_moving": 600}
INITIAL_ERROR = 0.8
SHORT_STEPS = 12

Curve = dict[int, dict[str, dict[str, float]]]
"""The errors of a run by step, validation set and metric."""


@dataclass
class Drawn:
    """A study with the errors by variant and validation set, and the accidents by variant and seed."""

    study: Study
    variants: list[str]
    splits: tuple[str, ...]
    errors: dict[tuple[str, str], dict[str, float]] = field(default_factory=dict)
    accidents: dict[tuple[str, int], str] = field(default_factory=dict)

    def finished_seeds(self, variant: str) -> set[int]:
        seeds = self.study.seeds if variant in self.variants else ()
        return {seed for seed in seeds if self.accidents.get((variant, seed)) not in UNFINISHED}

    def broken_seeds(self, variant: str) -> set[int]:
        """Return the seeds that broke. If the flow is frozen, only a loss that is not finite shows that."""
        kinds = ("diverged",) if self.study.variants[variant].model.has_frozen_flow else BREAKS
        return {seed for (name, seed), what in self.accidents.items() if name == variant and what in kinds}

    @property
    def middle_step(self) -> int:
        return min(config.optim.steps for config in self.study.variants.values()) // 2

    def before_break(self) -> Drawn:
        return replace(
            self, accidents={run: what for run, what in self.accidents.items() if what == "missing"}
        )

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
        seeds = study.seeds if accident.startswith("all ") else [int(rng.choice(study.seeds))]
        drawn.accidents |= {(variant, seed): accident.removeprefix("all ") for seed in seeds}
    if not any(map(drawn.finished_seeds, (study.base, *study.against.values()))):
        return draw_outcome(study, variants, rng)  # Without any reference, a study has no report.
    return drawn


def write_outcome(drawn: Drawn, folder: Path, rng: np.random.Generator) -> None:
    """Plan a study as its runner does, and write the run of each job."""
    jobs = prepare(drawn.study, folder, drawn.variants)
    for job in (*prepare_initial(drawn.study, jobs), *jobs):
        config = drawn.study.job_config(job.variant, job.seed)
        if job.start:
            config = changed(config, model={"weights": str(job.start)})
        accident = drawn.accidents.get((job.variant, job.seed), "") if job.steps else ""
        if accident == "missing":
            continue
        variant = job.variant if job.steps else drawn.variants[0]
        errors = {split: drawn.errors[variant, split] for split in drawn.splits}
        curve = {}
        start = 2 * INITIAL_ERROR if drawn.accidents else INITIAL_ERROR  # No rise precedes an accident.
        if config.validate_start or not job.steps:
            curve[0] = {split: dict.fromkeys(own, start) for split, own in errors.items()}
        if job.steps and drawn.accidents:  # Otherwise, another validation would only take time.
            curve[drawn.middle_step] = scale(errors, EARLIER_TIMES)
        training = {0: 2.0, drawn.middle_step: 1.0} if job.steps else {}
        if job.steps and accident not in UNFINISHED:
            rise = rng.uniform(2, 8)
            factors = {"exploded": 30, "worsened": rise, "overfitted": rise, "not finite": np.nan}
            curve[job.steps] = scale(errors, factors.get(accident, 1))
            late_error = factors[accident] if accident in ("exploded", "worsened") else 0.9
            training[job.steps] = late_error
        verdict = diagnose(accident, drawn.middle_step + 1)
        write_run(job.run, config, curve, verdict, rng, training)


def scale(errors: dict[str, dict[str, float]], factor: float) -> dict[str, dict[str, float]]:
    return {split: {name: factor * error for name, error in own.items()} for split, own in errors.items()}


def diagnose(accident: str, step: int) -> dict | None:
    if accident not in DIAGNOSES:
        return None
    state, symptom = DIAGNOSES[accident]
    found = [{"name": symptom, "first_step": step}]
    return {"state": state, "first_step": step, "causes": found, "symptoms": found}


def write_run(
    run: Path,
    config: RunConfig,
    curve: Curve,
    verdict: dict | None,
    rng: np.random.Generator,
    training: dict[int, float] | None = None,
) -> None:
    run.mkdir(parents=True, exist_ok=True)
    environment = make_environment(seed=config.seed)
    draw = {"ids": SCENES, "fingerprint": "f0"}
    environment["data"]["validation"] = {split: draw for errors in curve.values() for split in errors}
    environment["data"]["left_out"] = []
    fixed = [json.dumps({"step": step, "epe": error}) + "\n" for step, error in (training or {}).items()]
    (run / "fixed_pairs.jsonl").write_text("".join(fixed), "utf-8")
    lines = []
    rows = []
    for step, errors in curve.items():
        rows = [row for split, means in errors.items() for row in draw_rows(split, means, rng)]
        if 0 < step < config.optim.steps:
            write_pair_scores(run, step, rows)
        for split, means in errors.items():
            non_finite = 7 if np.isnan(means["epe"]) else 0
            lines.append(
                json_ready({"step": step, "split": split, "non_finite": non_finite, **PIXELS, **means})
            )
    (run / "config.json").write_text(to_json(config), "utf-8")
    (run / "environment.json").write_text(json.dumps(environment), "utf-8")
    (run / "metrics.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines), "utf-8")
    if verdict:
        (run / "verdict.json").write_text(json.dumps(verdict), "utf-8")
    if rows:
        with (run / "per_sample.csv").open("w", newline="", encoding="utf-8") as file:
            csv.writer(file).writerows([rows[0], *(row.values() for row in rows)])


def draw_rows(split: str, means: dict[str, float], rng: np.random.Generator) -> list[dict]:
    noise = rng.normal(0, 0.002, len(SCENES))
    return [
        {"split": split, "id": scene, "scene": scene, **PIXELS}
        | {name: mean + offset for name, mean in means.items()}
        for scene, offset in zip(SCENES, noise - noise.mean(), strict=True)
    ]
