"""Training options of the first release that `--altered` replaces. They are not listed in `--help`."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from semraft.compat.configs import OF_V1, RETIRED
from semraft.config import RunConfig, changed
from semraft.studies.experiments.faults.fault_config import FAULTS, OF_UPSAMPLING, FaultConfig, fault_of

_ALTERATIONS = {"--" + ".".join(path).replace("_", "-"): meanings for path, meanings in RETIRED.items()}
"""The equivalent alteration for each option and value."""
_DEFAULTS = {
    "--data.draws": "by-seed",
    "--data.augment.invalid-targets": "left-out",
    "--data.augment.labels": "nearest",
}
_V1_DEFAULTS = {"mean": "mask", "masked_by": "own"}
_NORMALIZE, _KIND, _STEP = "--loss.normalize", "--fault.kind", "--fault.step"


def split_retired_options(options: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Split a command line into the words for the parser and the value of each retired option."""
    words, retired, remaining = [], {}, iter(options)
    for word in remaining:
        name, equals, value = word.partition("=")
        name = name.replace("_", "-")
        if name not in (*_ALTERATIONS, _KIND, _STEP):
            words.append(word)
            continue
        retired[name] = value if equals else next(remaining, "")
        if name == _NORMALIZE:  # The option still exists. Only one of its values is retired.
            is_retired = retired[name] in _ALTERATIONS[name]
            words += [name, "valid" if is_retired else retired[name]]
            if not is_retired:
                del retired[name]
    return words, retired


def apply_retired_options(config: RunConfig, retired: Mapping[str, str]) -> RunConfig:
    """Return the configuration with the retired options of the run and of `semantic-v1` as alterations.

    Raises:
        ValueError: A retired option has a value that it never accepted.
    """
    terms, v1_options = [], dict[str, str]()
    for term in config.loss.terms:
        options = dict(term.options)
        if term.name == "semantic-v1":
            v1_options |= {name: str(options.pop(name)) for name in OF_V1 if name in options}
        terms.append(replace(term, options=options))
    if not retired and not v1_options:
        return config
    recipe_fault = fault_of(config.altered)
    kind, step = retired.get(_KIND, recipe_fault.kind), retired.get(_STEP, str(recipe_fault.step))
    _require_choice(_KIND, kind, ["none", *FAULTS])
    if not step.isdecimal() or int(step) < 1:
        raise ValueError(f"{_STEP} is {step!r}: expected an integer of 1 or more")
    # The order is the one that `upgrade_config` gives, so that old studies see the same protocol.
    altered = [] if kind == "none" else [FaultConfig(kind=kind, step=int(step)).text]
    stated_options, defaults = {**retired, **v1_options}, _DEFAULTS | _V1_DEFAULTS
    for name, meanings in (_ALTERATIONS | OF_V1).items():
        if name not in stated_options:
            altered += [alteration for alteration in meanings.values() if alteration in config.altered]
        elif stated_options[name] != defaults.get(name):
            _require_choice(name, stated_options[name], [*meanings, defaults.get(name, "valid")])
            altered.append(meanings[stated_options[name]])
    altered += [alteration for alteration in config.altered if alteration in OF_UPSAMPLING]
    return changed(config, loss={"terms": tuple(terms)}, altered=tuple(altered))


def _require_choice(option: str, value: str, choices: Sequence[str]) -> None:
    if value not in choices:
        raise ValueError(f"{option} is {value!r}: choose from {', '.join(choices)}")
