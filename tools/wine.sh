#!/bin/sh
# Build an environment in which Windows' own Python runs under Wine, and install a new wheel of WSAIOS into it.
# FOLDER/run then runs a Windows program, such as `FOLDER/run python -m pytest` or `FOLDER/run wsaios doctor`.
# Exits with 77 and a message where Wine or Windows' Python cannot be had. A later call only renews the packages.
# Usage: tools/wine.sh PYTHON FOLDER [REQUIREMENT...]        PYTHON needs pip and hatchling.
set -eu
python=$1
mkdir -p "$2"
folder=$(cd "$2" && pwd -P)
shift 2
root=$(cd "$(dirname "$0")/.." && pwd -P)
version=$(cat "$root/.python-version")
extras=documents,embeddings,fast,parquet,prices,schema,server

say() { printf '%s\n' "$*" >&2; }
skip() {
    say "The Windows tests are skipped, because $*."
    exit 77
}

[ "$(uname -sm)" = "Linux x86_64" ] || skip "they need Linux on an x86-64 processor"
command -v micromamba >/dev/null || skip "they need micromamba to install Python for Windows"
# Without the preloader, Linux puts the heap of one process in some thousands at an address that Wine needs,
# and that process does not start.
"$root/tools/apt_install.sh" wine wine64 wine64-preloader binutils-mingw-w64-x86-64
for program in wine x86_64-w64-mingw32-ld; do
    command -v $program >/dev/null || skip "$program is not installed"
done

# Wine 8 lacks functions of the C library that NumPy calls, so Microsoft's own ucrtbase is preferred.
# With the mount manager, every `stat` asks another process for the volume's serial number, which more than doubles
# the CPU time of a command. Without it that number is 0.
# Wine derives the encoding of file names from the locale. With this one, the code page is 1252.
cat >"$folder/run" <<'END'
#!/bin/sh
here=$(cd "$(dirname "$0")" && pwd -P)
export WINEPREFIX="$here/prefix" WINEDEBUG=-all
export WINEDLLOVERRIDES='mscoree=;mshtml=;winemenubuilder.exe=;mountmgr.sys=;ucrtbase=n,b'
export WINEPATH="Z:$here/python;Z:$here/python/Scripts;Z:$here/python/Library/bin" LC_ALL=C.UTF-8
unset DISPLAY WAYLAND_DISPLAY
exec wine "$@"
END
chmod +x "$folder/run"

if [ "$(cat "$folder/.place" 2>/dev/null)" != "$folder $version" ]; then
    say "making $folder with Python $version for Windows"
    rm -rf "$folder/prefix" "$folder/python" "$folder/uv"
    "$folder/run" winecfg -v win10 </dev/null >"$folder/wine.log" 2>&1 &
    wine_setup=$!
    "$python" -m pip install -q --disable-pip-version-check --no-compile --target "$folder/uv" uv
    CONDA_ADD_PIP_AS_PYTHON_DEPENDENCY=false micromamba create --yes --quiet --no-pyc --platform win-64 --prefix "$folder/python" \
        --override-channels --channel conda-forge python=$version >&2 ||
        skip "Python for Windows could not be installed"
    wait $wine_setup || skip "Wine does not start; see $folder/wine.log"
    # This module aborts in Wine's propsys.dll. Python's `platform` module does without it.
    rm -f "$folder/python/DLLs/_wmi.pyd"
    # Wine 8 lacks CopyFile2, with which pip moves a file to another file system. `shutil` does without it.
    echo 'import _winapi; del _winapi.CopyFile2' >"$folder/python/Lib/site-packages/wine.pth"
    # Extensions written in Rust import ProcessPrng from a library that Wine 8 lacks. This one forwards the call.
    library=$folder/prefix/drive_c/windows/system32/bcryptprimitives.dll
    if [ ! -e "$library" ]; then
        printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$folder/random.def"
        x86_64-w64-mingw32-as /dev/null -o "$folder/empty.o"
        x86_64-w64-mingw32-ld --shared -e 0 -o "$library" "$folder/empty.o" "$folder/random.def"
    fi
    echo "$folder $version" >"$folder/.place"
fi

say "installing wsaios[$extras] and its dependencies for Windows"
rm -rf "$folder/dist"
(cd "$root" && "$python" -m pip wheel -q --disable-pip-version-check --no-deps --no-build-isolation -w "$folder/dist" .)
wheel=$(echo "$folder"/dist/*.whl)
# pip's --platform would still evaluate the dependencies' environment markers for Linux.
"$folder/uv/bin/uv" pip install -q --python "$python" --python-platform x86_64-pc-windows-msvc --python-version $version \
    --only-binary :all: --constraints "$root/constraints/versions.txt" --target "$folder/python/Lib/site-packages" \
    "wsaios[$extras] @ $wheel" pip pandas polars ipykernel pytest pytest-asyncio pytest-timeout hypothesis "$@"
# Windows' own pip installs the wheel again, since only it makes wsaios.exe.
"$folder/run" python -m pip install -q --no-index --no-deps --no-compile --force-reinstall "Z:$wheel" </dev/null 2>&1 | cat
test -e "$folder/python/Scripts/wsaios.exe"
