"""The configuration that the options of a command give."""

from semraft.cli.options import apply_options
from semraft.plugins.resolution import resolve_config


def run_config(default, options, command, is_stored=False, began_at_random=False):
    return resolve_config(default, *apply_options(default, options, command), is_stored, began_at_random)
