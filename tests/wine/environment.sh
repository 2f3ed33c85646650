# The variables that setup.sh and python.sh share. WINE_FOLDER holds all that they install.
checkout=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
folder=$(realpath --canonicalize-missing "${WINE_FOLDER:-$checkout/.wine}")

# Wine shows the root of the file system as the drive Z.
windows_path() {
  printf 'Z:%s' "${1//\//\\}"
}

export WINEPREFIX=$folder/prefix
export WINEDEBUG=${WINEDEBUG:--all}
# Wine decodes the names of files with the encoding of the locale, and chooses the code page 1252 for this one.
export LC_ALL=C.UTF-8
# Prefer Microsoft's C runtime, which comes with Python. Do not offer to install Mono and Gecko.
export WINEDLLOVERRIDES='ucrtbase,msvcp140,vcruntime140,vcruntime140_1=n,b;mscoree,mshtml='
WINEPATH="$(windows_path "$folder/python");$(windows_path "$folder/python/Library/bin")"
export WINEPATH
# torch's OpenMP would call GetNumaNodeProcessorMaskEx, which Wine 8 lacks.
export KMP_AFFINITY=disabled
# Wine 8 reports success for a symbolic link without creating it, which would leave Hugging Face's cache empty.
export HF_HUB_DISABLE_SYMLINKS=1
