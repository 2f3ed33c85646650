"""Write the runs of whole studies with predictable numbers, without training."""

import json
import math

from semraft.config import changed, with_terms
from tests.unit.results.analysis.fake_runs import make_config, make_environment, make_run, make_study

CENSUS, LABELS = "census:1,where=unsupervised", "signed-distance:1"
TERMS_OF = {"base": (), "census": (CENSUS,), "both": (CENSUS, LABELS)}
TERMS_OF |= {"v1": ("semantic-v1:1",), "control": ("semantic-v1:1,labels=none",)}
NOISE = (0.0, 0.02, -0.02)


def plant(folder, start_epe, **effects):
    """Write a fine-tuning study whose base ends at an EPE of 2.01 px."""
    configs = {
        name: with_terms(changed(make_config(), model={"weights": "small"}), *TERMS_OF[name])
        for name in effects
    }
    noisy = {
        name: [effect + NOISE[(k + n) % 3] for k in range(3)]
        for n, (name, effect) in enumerate(effects.items())
    }
    study = make_study(folder, noisy, scenes=12, configs=configs, validated=(400,))
    if start_epe:
        environment = make_environment([f"s/{number:03d}" for number in range(12)], seed=0)
        path = study / "initial" / "runs" / "base-seed0"
        hard = [0.4 * math.sin(number) for number in range(12)]
        make_run(
            path,
            epe=start_epe,
            steps=(),
            validated=(0,),
            environment=environment,
            config=configs["base"],
            by_scene=hard,
        )
    return study


def write_study(folder, configs, **fields):
    """Write the finished runs of a study, given a configuration for each variant and seed."""
    for (variant, seed), config in configs.items():
        steps = (config.optim.steps,)
        run = folder / "runs" / f"{variant}-seed{seed}"
        make_run(run, config=changed(config, seed=seed), steps=steps, validated=steps)
    variants, seeds = (list(dict.fromkeys(values)) for values in zip(*configs, strict=True))
    study = {"name": "made", "base": "base", "protocol": {}, "variants": variants, "seeds": seeds}
    (folder / "study.json").write_text(json.dumps(study | fields))
