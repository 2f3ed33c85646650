#!/usr/bin/env bash
# Run Windows' Python under Wine, on the source of this checkout. setup.sh installs it.
set -euo pipefail
source "$(dirname "$0")/environment.sh"

PYTHONPATH="$(windows_path "$checkout/src");$(windows_path "$checkout")"
export PYTHONPATH
# Without bytecode files, each process would compile torch again.
unset PYTHONDONTWRITEBYTECODE
# Compiled code holds the paths of its system, so it stays apart from that of Linux's Python.
PYTHONPYCACHEPREFIX=$(windows_path "$folder/bytecode")
NUMBA_CACHE_DIR=$(windows_path "$folder/numba")
export PYTHONPYCACHEPREFIX NUMBA_CACHE_DIR
# Wine's services keep the outputs of the program that starts them, and would hold the pipes below open.
{ wineserver --persistent=10 || true; wine cmd /c exit; } </dev/null >/dev/null 2>&1
# Under Wine, Python cannot open a standard stream that is a file, so both outputs go through pipes.
{ wine "$folder/python/python.exe" "$@" 2>&1 >&3 3>&- | cat >&2; } 3>&1 | cat
