"""Write a study of V1, its control and the base from the raw errors of each run."""

import json
from dataclasses import replace

import numpy as np

from semraft.config import changed, to_json
from semraft.studies.built_in.catalog import STUDIES
from semraft.studies.folder import store_study
from tests.unit.results.summaries import summarize_study

SCENES = [f"scene{number}" for number in range(8)]
INTERVAL = 100
CONTROL = "v1-no-labels"
ZERO_FLOW_PX = 7.0
PARKED_PX = 0.2
"""The error of zero flow on the set `parked`."""


def write_lines(path, lines):
    path.write_text("".join(json.dumps(line) + "\n" for line in lines), "utf-8")


def write_run(folder, config, curves, rng):
    """Write a run from its errors by curve, such as `training`, `kitti` or `kitti epe_objects`.

    A curve that ends early stands for a loss that was not finite.
    """
    folder.mkdir(parents=True)
    (folder / "config.json").write_text(to_json(config), "utf-8")
    lines = {}
    for name, errors in curves.items():
        split, _, metric = name.partition(" ")
        for at, error in enumerate(errors):
            line = lines.setdefault((at, split), {"step": INTERVAL * at, "split": split, "valid": 8000})
            line |= {
                metric or "epe": error,
                "zero_flow_epe": PARKED_PX if split == "parked" else ZERO_FLOW_PX,
            }
            line |= {"valid_objects": 8000} if metric else {}
    last = max(at for at, _ in lines)
    validated = {key: line for key, line in sorted(lines.items()) if key[1] != "training"}
    write_lines(folder / "metrics.jsonl", validated.values())
    write_lines(folder / "fixed_pairs.jsonl", (lines[key] for key in sorted(lines) if key not in validated))
    sets = {split: {"ids": SCENES, "fingerprint": split} for _, split in validated}
    write_lines(folder / "environment.json", [{"data": {"validation": sets}}])
    names = [name for name in validated[last, min(sets)] if name.startswith(("epe", "valid"))]
    rows = [",".join(["split", "id", "scene", *names])]
    for split in sets:
        noise = rng.normal(0, 0.002, len(SCENES))
        for scene, offset in zip(SCENES, noise - noise.mean(), strict=True):
            values = (1000 if "valid" in name else validated[last, split][name] + offset for name in names)
            rows.append(",".join(map(str, [split, scene, scene, *values])))
    (folder / "per_sample.csv").write_text("\n".join(rows) + "\n", "utf-8")
    if INTERVAL * last < config.optim.steps:
        symptom = {"name": "non-finite", "first_step": INTERVAL * last + 50}
        write_lines(folder / "verdict.json", [{"state": "diverged", "symptoms": [symptom]}])


def summarize(folder, variants):
    """Write and summarize a study, given the curves of each seed of each variant. None is a missing run."""
    runs = [curves for seeds in variants.values() for curves in seeds if curves]
    steps = INTERVAL * (max(len(errors) for curves in runs for errors in curves.values()) - 1)
    viper = STUDIES["viper"]
    configs = {name: changed(config, optim={"steps": steps}) for name, config in viper.variants.items()}
    study = replace(viper, variants=configs, seeds=tuple(range(len(variants["base"]))))
    store_study(folder, study, list(variants))
    rng = np.random.default_rng(0)
    for variant, seeds in variants.items():
        for seed, curves in enumerate(seeds):
            if curves:
                write_run(
                    folder / "runs" / f"{variant}-seed{seed}", study.job_config(variant, seed), curves, rng
                )
    return summarize_study(folder)[1]
