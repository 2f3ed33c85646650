"""The entry point, which dispatches the arguments to a command. Commands import their modules lazily.

The exit code is 0 for success, 1 if the work failed, 2 for invalid arguments, and 75 if a run reached its
time limit. A user's error is one line on standard error, and SEMRAFT_TRACEBACK=1 prints the traceback.
"""

import os
import signal
import sys
from collections.abc import Callable, Sequence

import tyro

import semraft
from semraft.cli import data_commands, export_commands, network_commands, stop, study_commands
from semraft.cli.adapt_command import adapt
from semraft.cli.calibrate_command import calibrate
from semraft.cli.command_help import HELP_FLAGS, command_help
from semraft.cli.demo_command import demo
from semraft.cli.diagnose_command import diagnose
from semraft.cli.label_command import label
from semraft.cli.listings import recipes
from semraft.cli.messages import command_messages
from semraft.cli.options import Json, print_table
from semraft.cli.overview import GROUP_PURPOSES, format_overview
from semraft.cli.plugin_option import applying_code_options
from semraft.cli.predict_command import predict
from semraft.cli.predict_help import predict_help
from semraft.cli.report_command import report
from semraft.cli.spellings import translate_spellings
from semraft.cli.streams import accept_any_text
from semraft.cli.train_command import train
from semraft.config import TermConfig
from semraft.system.full_memory import is_out_of_memory
from semraft.system.lost_output import NO_READER, tolerating_lost_output
from semraft.system.signals import TERMINATING_SIGNALS, free_signals, listen_for_stop

OUT_OF_TIME = 75
"""The exit code of a run that --max-minutes stopped. It is EX_TEMPFAIL in sysexits.h."""


def losses(json: Json = False) -> None:
    """List the auxiliary loss terms."""
    from semraft.losses.auxiliary_term import own_options
    from semraft.losses.terms import TERMS

    rows = {
        name: {
            "about": term.about,
            "needs": [*term.needed_fields(plain := TermConfig(name=name)), *term.needed_heads(plain)],
            "mask": term.mask,
            "options": [option.replace("_", "-") for option in term.options],
            "defaults": {option: parameter.default for option, parameter in own_options(term).items()},
            "scalar": term.scalar,
            "source": term.source,
        }
        for name, term in TERMS.items()
    }
    print_table(rows if json else {name: term.about for name, term in TERMS.items()}, json)


def datasets(json: Json = False) -> None:
    """List the datasets."""
    from semraft.data import DATASETS

    print_table({name: (index.__doc__ or "").split("\n")[0] for name, index in DATASETS.items()}, json)


def architectures(json: Json = False) -> None:
    """List the values of --model.arch."""
    from semraft.config.architectures import ARCHITECTURES
    from semraft.models.custom import CUSTOM_ARCHITECTURES

    built_in = {name: known.about for name, known in ARCHITECTURES.items()}
    print_table(built_in | {name: build.__doc__ or "" for name, build in CUSTOM_ARCHITECTURES.items()}, json)


def completion() -> None:
    """Print a script that completes commands and options in bash and zsh."""
    from semraft.cli.completion import completion_script

    print(completion_script(COMMANDS), end="")


COMMANDS: dict[str, Callable[..., int | None]] = {
    "demo": demo,
    "train": train,
    "adapt": adapt,
    "study run": study_commands.run,
    "study status": study_commands.status,
    "study list": study_commands.shipped,
    "evaluate": network_commands.evaluate,
    "predict": predict,
    "calibrate": calibrate,
    "label": label,
    "weights": network_commands.weights,
    "convert": export_commands.convert,
    "export": export_commands.export,
    "submit": export_commands.submit,
    "report": report,
    "view": export_commands.view,
    "diagnose": diagnose,
    "data synthesize": data_commands.synthesize,
    "data describe": data_commands.describe,
    "data check": data_commands.check,
    "data pack": data_commands.pack,
    "recipes": recipes,
    "losses": losses,
    "datasets": datasets,
    "architectures": architectures,
    "completion": completion,
}
"""The function of each command. If it returns a number, that is the exit code."""
GROUPS = tuple(GROUP_PURPOSES)
"""The first words of the two-word commands."""
WRITING_COMMANDS = (
    *("demo", "train", "adapt", "study run", "predict", "calibrate", "label", "convert", "export", "submit"),
    *("report", "data synthesize", "data describe", "data pack"),
)
"""The commands whose results are files. They succeed even if nobody reads what they print."""


def main() -> None:
    """Run the command in `sys.argv` and exit with its exit code."""
    accept_any_text()
    if not os.isatty(2):
        os.environ.setdefault("TQDM_MININTERVAL", "10")  # Keep the bars of plugins from flooding a log file.
    # Small training steps are faster with spinning threads.
    if sys.argv[1:2] not in (["train"], ["adapt"], ["study"]):
        # Let idle threads sleep. On a busy machine, spinning threads slow a prediction down many times.
        os.environ.setdefault("OMP_WAIT_POLICY", "passive")
    if sys.argv[1:2] != ["train"]:  # Training installs a handler that saves a checkpoint.
        for number in free_signals(TERMINATING_SIGNALS):
            signal.signal(number, stop)
    listen_for_stop()
    sys.exit(_run_without_needing_output(sys.argv[1:]))


def _run_without_needing_output(arguments: Sequence[str]) -> int:
    """Run a command to its end, whatever becomes of its terminal, its pipe or its log file."""
    with tolerating_lost_output() as output:
        try:
            code = run(arguments)
        except BrokenPipeError:  # The pipe was named as an output file.
            return 1
        output.flush()
        if output.error is None:
            return code
        if output.error.errno not in NO_READER:
            print(f"semraft: the standard output is incomplete: {output.error.strerror}", file=sys.stderr)
        elif any(" ".join(arguments[:words]) in WRITING_COMMANDS for words in (1, 2)):
            return code
        return code or 1


def run(arguments: Sequence[str]) -> int:
    """Run a command and return its exit code."""
    group = arguments[0] if arguments and arguments[0] in GROUPS else ""
    words = 2 if group else 1
    command = " ".join(arguments[:words])
    if command.removeprefix(group).strip() in ("", *HELP_FLAGS):
        print(format_overview(COMMANDS, group))
        return 0
    if command in ("--version", "version"):
        print(f"semraft {semraft.__version__}")
        return 0
    if command not in COMMANDS:
        print(f"semraft: unknown command {command!r}\n\n{format_overview(COMMANDS, group)}", file=sys.stderr)
        return 2
    try:
        with command_messages(arguments), applying_code_options(command, arguments[words:]) as options:
            function = COMMANDS[command]
            options = translate_spellings(command, function, options)
            if HELP_FLAGS & set(options) and command != "train":  # Its help depends on the recipe.
                print(_format_help(command, options))
                raise SystemExit(0)
            if command in ("train", "study run"):  # These options depend on the recipe or study.
                return function(options) or 0
            return tyro.cli(function, args=options, prog=f"semraft {command}") or 0
    except KeyboardInterrupt:
        print("semraft: stopped", file=sys.stderr)
        return 1
    except (ValueError, OSError, RuntimeError, MemoryError) as error:
        if isinstance(error, BrokenPipeError):
            raise
        code = _exit_code(error)
        if code is None or os.environ.get("SEMRAFT_TRACEBACK"):
            raise
        print(f"semraft {command}: {error}", file=sys.stderr)
        return code


def _exit_code(error: Exception) -> int | None:
    """Return the exit code for an exception, or None if it indicates a bug in semraft."""
    names = {kind.__name__ for kind in type(error).__mro__}  # Importing these classes would import torch.
    if "OutOfTime" in names:
        return OUT_OF_TIME
    if names & {"DamagedFile", "TrainingStopped", "StudyStopped"} or is_out_of_memory(error):
        return 1
    if isinstance(error, (ValueError, FileNotFoundError, NotADirectoryError)):
        return 2
    return 1 if isinstance(error, OSError) else None


def _format_help(command: str, options: Sequence[str]) -> str:
    if command == "predict":
        return predict_help(everything="--help-all" in options)
    if command == "study run":
        return command_help(command, study_commands.RunOptions)
    return command_help(command, COMMANDS[command])
