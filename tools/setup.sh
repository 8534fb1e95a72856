#!/bin/sh
# Create a virtual environment if needed, and install WSAIOS (editable) with EXTRAS into it.
# Usage: tools/setup.sh FOLDER EXTRAS        PYTHON=… chooses the interpreter.
set -eu
folder=$1
extras=$2
cd "$(dirname "$0")/.."
here=$(pwd -P)

say() { printf '%s\n' "$*" >&2; }
fits() { "$1" -c 'import sys; sys.exit(sys.version_info < (3, 14))' >/dev/null 2>&1; }
makes_environments() { "$1" -c 'import ensurepip, venv' >/dev/null 2>&1; }

# Print the first interpreter that is new enough, preferring one that can create virtual environments.
# 3.14 comes first, because Ray and onnxruntime have no build for 3.15 yet.
find_python() {
    spare=
    for name in ${PYTHON:-python3.14 python3 python3.15 /usr/bin/python3}; do
        fits "$name" || continue
        if makes_environments "$name"; then echo "$name"; return; fi
        spare=${spare:-$name}
    done
    echo "$spare"
}

# Debian ships ensurepip as a separate package.
add_venv() {
    package=$("$1" -c 'import sys; print(f"python3.{sys.version_info[1]}-venv")')
    if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
        say "$1 cannot make environments; installing $package"
        apt-get update -qq >&2 && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$package" >&2 || true
    fi
    makes_environments "$1" && return
    say "error: $1 cannot make environments: its module ensurepip is missing."
    say "       On Debian or Ubuntu run: sudo apt-get install $package"
    say "       and retry, or choose another interpreter: make PYTHON=/path/to/python3 ..."
    exit 1
}

make_environment() {
    python=$(find_python)
    if [ -z "$python" ]; then
        say "error: no Python 3.14 or newer found (looked for: ${PYTHON:-python3.14, python3 and python3.15})."
        say "       Install one from python.org, or run: uv python install 3.14"
        say "       or name one: make PYTHON=/path/to/python3 ..."
        exit 1
    fi
    makes_environments "$python" || add_venv "$python"
    say "making $folder with $("$python" --version)"
    "$python" -m venv --clear "$folder"
}

# An environment's scripts contain its absolute path, so recreate it if the checkout moved, or if it is broken or too old.
place=$(cat "$folder/.place" 2>/dev/null || echo "$here")
if [ "$place" != "$here" ] || ! fits "$folder/bin/python" || ! "$folder/bin/python" -m pip --version >/dev/null 2>&1; then
    make_environment
fi

say "installing wsaios[$extras] and its dependencies"
# Install the pinned build backend first: an isolated build would fetch its newest version.
"$folder/bin/python" tools/install.py hatchling
"$folder/bin/python" tools/install.py --no-build-isolation -e ".[$extras]"
# When an extra is missing, WSAIOS suggests a command for the tool that installed it. That should be pip, which knows the
# user's mirror, so let pip install the package itself.
"$folder/bin/python" -m pip --disable-pip-version-check --no-input install -q --no-deps --no-build-isolation -e .
# Python compiles a module when it is first imported, and most never are. But if Python may not save the bytecode, every
# process would compile its imports again, so compile them here.
if [ -n "${PYTHONDONTWRITEBYTECODE:-}" ]; then
    # Leave out the libraries' own tests, and large parts that WSAIOS seldom or never imports.
    unused='/site-packages/(.*/tests/|ray/(rllib|data|serve|train|tune|llm)/|transformers/models/[^/]*/modular_)'
    # Some packages ship files for other versions of Python, which do not compile.
    "$folder/bin/python" -W ignore -m compileall -qq -j 0 -x "$unused" "$folder/lib" || true
fi
echo "$here" >"$folder/.place"
