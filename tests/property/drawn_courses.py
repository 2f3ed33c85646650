"""Draw whole studies, in which every run takes a course that is known, and write their records.

A variant's final error is its true level with noise from the seed, the scene and both, so a test can be
wrong by chance. No course is drawn from the thresholds that judge it.
"""

import json
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Literal

import numpy as np

from semraft.config import changed, to_json, with_terms
from semraft.runs.pair_scores import write_pair_scores
from semraft.storage.atomic import json_ready
from tests.unit.results.analysis.fake_runs import make_config

TERMS = {
    "base": (),
    "v1": ("semantic-v1:1",),
    "v1-plain": ("semantic-v1:1,labels=none",),
    "census": ("census:1,where=unsupervised",),
    "both": ("census:1,where=unsupervised", "signed-distance:1"),
}
CONTROLS = {"v1": "v1-plain", "both": "census"}
DESIGNS = (
    (("base", "v1", "v1-plain"), {}),
    (("base", "v1", "v1-plain"), {}),
    (("base", "v1", "v1-plain"), {"v1": "v1-plain"}),
    (("base", "v1"), {}),
    (("base", "census", "both"), {"both": "census"}),
    (("base", "v1", "v1-plain", "census"), {"v1": "census"}),
)
"""The variants of a study, and the references that are not the base."""
HALTS = ("non-finite loss", "non-finite flow", "stop")
DIVERGENCES = ("early collapse", "late divergence", "explosion")
COURSES = (
    *HALTS,
    *DIVERGENCES,
    "no learning",
    "overfitting",
    "memorizing",
    "lucky",
    "interruption",
    "missing",
)
"""The courses beside `sound`. A collapse may be interrupted too."""
PAST_ZERO_FLOW = ("early collapse", "explosion", "memorizing")
"""The courses whose validation error rises to that of zero flow or above."""
BATCH_NOISE = 0.94
"""The standard deviation of the logarithm of a real run's batch errors."""
Release = Literal["present", "without fixed pairs", "without zero flow"]
SCENES = [f"scene{number}" for number in range(8)]
VALIDATIONS, LINES = 4, 32
START_PX, ZERO_FLOW_PX = 3.0, 7.0


@dataclass(frozen=True)
class DrawnRun:
    variant: str
    seed: int
    course: str
    progress: float
    """The fraction of its steps that the run has trained."""
    truth: Literal["sound", "doubtful", "broken"]
    """What the run's records can show."""

    @property
    def is_broken(self) -> bool:
        return self.truth == "broken"

    @property
    def is_whole(self) -> bool:
        return self.progress == 1 and self.truth == "sound"


@dataclass(frozen=True, kw_only=True)
class DrawnStudy:
    levels: dict[str, float]
    """The true final error of each variant, in px."""
    against: dict[str, str]
    seeds: list[int]
    splits: tuple[str, ...]
    steps: int
    runs: list[DrawnRun]
    is_folder: bool
    """Whether the runs are compared as a folder, where unfinished ones count with their last validation."""
    logs_batches: bool
    release: Release
    keeps_pair_scores: bool
    boundary_factors: dict[str, float] = field(default_factory=dict)
    """The ratio of each variant's `epe_boundary` to its `epe`, if the runs have that second metric."""

    def runs_of(self, *variants: str) -> list[DrawnRun]:
        return [run for run in self.runs if run.variant in variants]


def draw_study(rng: np.random.Generator) -> DrawnStudy:
    variants, against = DESIGNS[rng.integers(len(DESIGNS))]
    seeds = [0, 42, 7, 1234, 5][: rng.choice([1, 2, 3, 3, 3, 3, 3, 4, 5])]
    levels = {name: 2.0 * (1 if name == "base" else rng.choice([0.8, 0.8, 0.9, 1, 1.1])) for name in variants}
    for name, control in CONTROLS.items():
        if {name, control} <= levels.keys():
            levels[name] = levels[control] * rng.choice([0.85, 0.85, 1, 1, 1, 1.1])
    courses = {(name, seed): "sound" for name in variants for seed in seeds}
    for course in rng.choice(COURSES, rng.choice([0, 0, 1, 1, 2, 3])).tolist():
        name = variants[rng.integers(len(variants))]
        affected = seeds if rng.random() < 0.3 else rng.choice(seeds, rng.integers(1, 3)).tolist()
        courses |= {(name, seed): course for seed in affected}
    is_folder = rng.random() < 0.15
    steps = int(rng.choice([32, 640, 96_000]))
    release = rng.choice(["present", "without fixed pairs", "without zero flow"], p=[0.7, 0.2, 0.1])
    if release == "without zero flow" and "no learning" in courses.values():
        release = "without fixed pairs"
    return DrawnStudy(
        levels=levels,
        against={} if is_folder else against,
        seeds=seeds,
        splits=("kitti", "sintel")[: 1 + (rng.random() < 0.2)],
        steps=steps,
        runs=[
            DrawnRun(*run, course, _draw_progress(course, rng), _truth_of(course, release, steps))
            for run, course in courses.items()
        ],
        is_folder=is_folder,
        logs_batches=rng.random() < 0.7,
        release=release,
        keeps_pair_scores=rng.random() < 0.15,
    )


def _truth_of(course: str, release: Release, steps: int) -> str:
    if course in HALTS or (course in DIVERGENCES and release == "present"):
        return "broken"
    if course == "no learning":
        return "doubtful" if steps == 32 else "broken"
    if release == "present":
        return "doubtful" if course == "memorizing" else "sound"
    if course in PAST_ZERO_FLOW and release == "without fixed pairs":
        return "broken"
    return "doubtful" if course in (*DIVERGENCES, "overfitting", "memorizing") else "sound"


def _draw_progress(course: str, rng: np.random.Generator) -> float:
    if course in ("interruption", "non-finite loss", "stop"):
        return rng.integers(1, LINES) / LINES
    if course == "early collapse" and rng.random() < 0.2:
        return rng.integers(LINES // 2, LINES) / LINES
    return 0 if course == "missing" else 1


def write_study(study: DrawnStudy, folder: Path, rng: np.random.Generator) -> None:
    difficulty = rng.lognormal(0, 0.3, len(SCENES))
    scene_factors = {name: difficulty * rng.lognormal(0, 0.01, len(SCENES)) for name in study.levels}
    for run in study.runs:
        if run.course != "missing":
            factors = scene_factors[run.variant] * rng.lognormal(0, 0.01, len(SCENES)) / difficulty.mean()
            _write_run(study, run, folder / "runs" / f"{run.variant}-seed{run.seed}", factors, rng)
    write_plan(study, folder, {name: name for name in study.levels})


def write_plan(study: DrawnStudy, folder: Path, names: dict[str, str]) -> None:
    """Write study.json, with the variants under these names and in this order."""
    against = {names[name]: names[study.against[name]] for name in names if name in study.against}
    plan = {"name": "drawn", "base": names["base"], "against": against, "protocol": {}}
    plan |= {"variants": list(names.values()), "seeds": study.seeds}
    (folder / "study.json").write_text(json.dumps(plan), "utf-8")


def _draw_errors(
    study: DrawnStudy, run: DrawnRun, rng: np.random.Generator
) -> tuple[np.ndarray, np.ndarray, dict[str, float]]:
    """Return the training and the validation errors from step 0 on, and when the diagnosis finds what."""
    time = np.linspace(0, 1, LINES + 1)
    level = study.levels[run.variant] * rng.lognormal(0, 0.01) * (0.7 if run.course == "lucky" else 1)
    validation = level + (START_PX - level) * np.exp(-rng.uniform(5, 12) * time) * (1 - time)
    training = 0.8 * validation
    findings = {"term-biased": 0.0} if run.variant == "v1" and rng.random() < 0.3 else {}
    match run.course:
        case "early collapse":
            training = validation = np.where(time > 0, ZERO_FLOW_PX * rng.uniform(0.97, 1.3), START_PX)
            names = ("oversized-updates", "term-too-heavy", "worse-than-start")
            findings |= {name: 0.0 for name in names if rng.random() < 0.5}
        case "no learning":
            training = validation = np.full_like(time, ZERO_FLOW_PX * rng.choice([1, 1.15, 3, 20]))
        case "late divergence" | "explosion":
            onset = rng.uniform(0.4, 0.7)
            rise = rng.uniform(0.6, 1.3) if run.course == "late divergence" else rng.uniform(5, 10)
            growth = 1 + rise * ((time - onset) / (1 - onset)).clip(0)
            training, validation = training * growth, validation * growth
            findings |= {"worsening": onset} if rng.random() < 0.5 else {}
        case "overfitting" | "memorizing":
            training = training * rng.uniform(0.1, 0.3) ** time
            validation = validation * (rng.uniform(1.6, 2.3) if run.course == "overfitting" else 6) ** time
            findings |= {"validation-worsening": 0.5, "worse-than-start": 0.5} if rng.random() < 0.7 else {}
        case "non-finite flow":
            validation = np.where(time > rng.uniform(0.3, 0.9), np.nan, validation)
        case "non-finite loss":
            findings["non-finite"] = run.progress
        case "stop":
            findings["learning-rate"] = run.progress
    return training, validation, findings


def _write_run(
    study: DrawnStudy, run: DrawnRun, folder: Path, scene_factors: np.ndarray, rng: np.random.Generator
) -> None:
    training, validation, findings = _draw_errors(study, run, rng)
    last_line, line_steps = round(run.progress * LINES), study.steps // LINES
    folder.mkdir(parents=True)
    fixed = training * rng.lognormal(0, 0.03, LINES + 1)
    training = training * rng.lognormal(0, BATCH_NOISE, LINES + 1)
    motions = rng.lognormal(0, 0.5, LINES + 1)
    pulses, lines, rows, fixed_lines = [], [], [], []
    for at in range(1, last_line + 1):
        step = at * line_steps
        pulses.append(
            {"step": step, "epe_px": training[at] * motions[at], "true_length_px": ZERO_FLOW_PX * motions[at]}
        )
        if not study.logs_batches or at == last_line:
            lines.append({"step": step, "split": "train", "epe": training[at]})

    def near_boundaries(error: float, pixels: int) -> dict[str, float]:
        factor = study.boundary_factors.get(run.variant)
        return {"epe_boundary": factor * error, "valid_boundary": pixels // 10} if factor else {}

    every = LINES // VALIDATIONS
    for at in range(every if run.course == "no learning" else 0, last_line + 1, every):
        step = at * line_steps
        fixed_lines.append({"step": step, "epe": fixed[at], "zero_flow_epe": ZERO_FLOW_PX})
        errors = validation[at] * (scene_factors if at else np.ones(len(SCENES)))
        scores = {"valid": 8000, "epe": errors.mean(), "non_finite": 9 * int(np.isnan(validation[at]))}
        scores |= {"zero_flow_epe": ZERO_FLOW_PX} if study.release != "without zero flow" else {}
        lines += [
            json_ready({"step": step, "split": split, **scores, **near_boundaries(scores["epe"], 8000)})
            for split in study.splits
        ]
        rows = [
            {
                "split": split,
                "id": scene,
                "scene": scene,
                "valid": 1000,
                "epe": error,
                **near_boundaries(error, 1000),
            }
            for split in study.splits
            for scene, error in zip(SCENES, errors.tolist(), strict=True)
        ]
        if study.keeps_pair_scores and at:
            write_pair_scores(folder, step, rows)
    sets = {split: {"ids": SCENES, "fingerprint": split} for split in study.splits}
    files = {
        "config.json": [_config_text(run.variant, run.seed, study.steps)],
        "environment.json": [json.dumps({"data": {"validation": sets}})],
        "metrics.jsonl": list(map(json.dumps, lines)),
        "per_sample.csv": [",".join(rows[0]), *(",".join(map(str, row.values())) for row in rows)],
        "pulse.jsonl": list(map(json.dumps, pulses)) if study.logs_batches else [],
        "fixed_pairs.jsonl": list(map(json.dumps, fixed_lines)) if study.release == "present" else [],
        "verdict.json": [json.dumps(_verdict(run, findings, study.steps))],
    }
    for name, texts in files.items():
        (folder / name).write_text("".join(f"{text}\n" for text in texts), "utf-8")


def _verdict(run: DrawnRun, findings: dict[str, float], steps: int) -> dict:
    symptoms = [{"name": name, "first_step": max(round(time * steps), 1)} for name, time in findings.items()]
    state = {"non-finite loss": "diverged", "stop": "stopped"}.get(
        run.course, "worse" if findings else "healthy"
    )
    first_step = min((symptom["first_step"] for symptom in symptoms), default=None)
    return {"state": state, "first_step": first_step, "symptoms": symptoms, "causes": symptoms}


@cache
def _config_text(variant: str, seed: int, steps: int) -> str:
    return to_json(with_terms(changed(make_config(seed=seed), optim={"steps": steps}), *TERMS[variant]))
