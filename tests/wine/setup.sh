#!/usr/bin/env bash
# Install Windows' Python and the Windows wheels of the tested versions for Wine. A second call only updates them.
set -euo pipefail
source "$(dirname "$0")/environment.sh"

for program in wine x86_64-w64-mingw32-gcc micromamba; do
  if ! command -v "$program" >/dev/null; then
    echo "$program is missing. Install micromamba, and Debian's wine, wine64 and gcc-mingw-w64-x86-64-win32." >&2
    exit 1
  fi
done
mkdir -p "$folder"

if [ ! -e "$WINEPREFIX/.ready" ]; then
  wine wineboot --init
  wine reg add 'HKCU\Software\Wine' /v Version /d win10 /f
  touch "$WINEPREFIX/.ready"
fi

version=$(cat "$checkout/.python-version")
if [ ! -e "$folder/python/.ready" ]; then
  micromamba create --yes --quiet --prefix "$folder/python" --channel conda-forge --platform win-64 "python=$version"
  x86_64-w64-mingw32-gcc -shared -o "$folder/python/bcryptprimitives.dll" "$checkout/tests/wine/process_prng.c"
  rm "$folder/python/DLLs/_wmi.pyd"  # Wine 8 crashes in WMI, and `platform` works without it.
  touch "$folder/python/.ready"
fi

# Unlike pip, uv evaluates the markers of the requirements for the system that it installs for.
if [ ! -x "$folder/uv/bin/uv" ]; then
  micromamba create --yes --quiet --prefix "$folder/uv" --channel conda-forge uv
fi
python3 "$checkout/benchmarks/tools/constraints.py" "$folder/constraints.txt"
"$folder/uv/bin/uv" pip install --quiet --no-config --no-sources --target "$folder/python/Lib/site-packages" \
  --python-platform x86_64-pc-windows-msvc --python-version "$version" --only-binary :all: \
  --requirements "$checkout/pyproject.toml" --extra dev --constraints "$folder/constraints.txt"
cp "$checkout/tests/wine/sitecustomize.py" "$folder/python/Lib/site-packages"
