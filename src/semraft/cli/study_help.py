"""The help of `semraft study run`, which lists the variants of the study that it is given."""

from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from semraft.cli.command_help import Argument, command_help, format_section, list_arguments, wrap
from semraft.cli.study_commands import RunOptions
from semraft.config.resumable import differing_fields
from semraft.studies.study import Study, load_study, settings_of
from semraft.system.notices import warn


def study_help(arguments: Sequence[str]) -> str:
    """Format the command's options, followed by the study that the arguments name."""
    lines = [command_help("study run", RunOptions), ""]
    study = _find_study(arguments)
    if study is None:
        return "\n".join([*lines, "`semraft study run STUDY --help` lists the variants of a study."])
    lines += wrap(study.about, f"{study.name}: ")
    lines.append(f"seeds: {' '.join(map(str, study.seeds))}")
    usual = [_describe_variant(study, name) for name in study.variants if name not in study.optional]
    optional = [_describe_variant(study, name) for name in study.optional]
    lines += format_section("variants", usual)
    lines += format_section("optional variants, which --only selects", optional)
    return "\n".join(lines)


def _find_study(arguments: Sequence[str]) -> Study | None:
    from semraft.studies.experiments.catalog import STUDIES

    # The usage of any other option includes its value.
    switches = {"--help", "--help-all", *(argument.usage for argument in list_arguments(RunOptions).values())}
    for before, word in pairwise(["", *arguments]):
        is_value = before.startswith("--") and "=" not in before and before not in switches
        if is_value:
            continue
        if word in STUDIES:
            return STUDIES[word]
        if word.endswith(".py"):
            try:
                return load_study(Path(word))
            except ValueError as error:
                warn(str(error))
    return None


def _describe_variant(study: Study, name: str) -> Argument:
    """Name the reference of a variant, and the settings in which the two differ."""
    from semraft.results.analysis.variants import short_setting  # It imports NumPy.

    if name == study.base:
        return Argument(name, "The baseline.")
    reference = study.against.get(name, study.base)
    settings = settings_of(study.variants[name])
    fields = differing_fields(settings, settings_of(study.variants[reference]))
    changes = " ".join(f"--{field.replace('_', '-')} {short_setting(settings[field])}" for field in fields)
    return Argument(name, f"Compared with {reference}, it has {changes}.")
