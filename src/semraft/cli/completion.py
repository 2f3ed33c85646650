"""Shell completion for semraft's commands, options, recipes and studies."""

import re
from collections.abc import Callable, Mapping
from dataclasses import fields

from semraft.cli.command_help import list_arguments
from semraft.cli.plugin_option import ACCEPT, ACCEPTING_COMMANDS, PLUGIN_COMMANDS
from semraft.cli.spellings import RUN_OPTIONS, spellings_of

SCRIPT = """_semraft() {{
  local current="${{COMP_WORDS[COMP_CWORD]}}" words=""
  case " ${{COMP_WORDS[*]:1:$((COMP_CWORD-1))}} " in
{cases}
  esac
  COMPREPLY=($(compgen -W "$words" -- "$current"))
}}
complete -o default -F _semraft semraft
"""
"""The script for bash, which zsh reads after bashcompinit. It completes file names if no word matches."""


def completion_script(commands: Mapping[str, Callable[..., object]]) -> str:
    """Build the completion script for the given commands."""
    cases = {f'" {command} "*': words_of(command, function) for command, function in commands.items()}
    for command in PLUGIN_COMMANDS:
        cases.get(f'" {command} "*', []).append("--plugin")
    for command in ACCEPTING_COMMANDS:
        cases.get(f'" {command} "*', []).append(ACCEPT)
    for command in commands:
        group, _, second = command.partition(" ")
        if second:
            cases.setdefault(f'" {group} "', []).append(second)
    cases['"  "'] = sorted({command.split()[0] for command in commands})
    return SCRIPT.format(
        cases="\n".join(f'    {case}) words="{" ".join(words)}" ;;' for case, words in cases.items())
    )


def words_of(command: str, function: Callable[..., object]) -> list[str]:
    """List the words that may follow a command: recipe or study names, then options."""
    common = [name for name in spellings_of(command, function) if name in RUN_OPTIONS]
    return list(dict.fromkeys([*_parser_words(command, function), *common]))


def _parser_words(command: str, function: Callable[..., object]) -> list[str]:
    if command in ("train", "study run"):
        from semraft.cli.study_commands import RunOptions
        from semraft.cli.train_command import TRAIN_HELP
        from semraft.cli.train_help import options_of
        from semraft.config import RunConfig
        from semraft.config.recipes import RECIPES
        from semraft.studies.built_in.catalog import STUDIES

        names = list(RECIPES)
        flags = re.findall(r"(?m)^  --([a-z-]+)", TRAIN_HELP)
        if command == "study run":
            names = list(STUDIES)
            flags = [field.name.replace("_", "-") for field in fields(RunOptions)[1:]]
        return [
            *names,
            *(f"--{name}" for name in flags + [option.name for option in options_of(RunConfig())]),
        ]
    usages = {name: argument.usage.split()[0] for name, argument in list_arguments(function).items()}
    # The help shows a switch that is on by default with `--no-`.
    return [
        f"--{name}" if "--no-" in flag else flag for name, flag in usages.items() if flag.startswith("--")
    ]
