#!/bin/sh
# Install a version of Python from conda-forge into build/, and print its path. Without micromamba, print its usual name.
# These builds are optimized, so the tests take less time than on one that pyenv has compiled with its defaults.
# Usage: tools/conda_python.sh VERSION
set -eu
version=$1
prefix=$(cd "$(dirname "$0")/.." && pwd -P)/build/python$version

if ! command -v micromamba >/dev/null; then
    echo "python$version"
    exit 0
fi
if [ ! -x "$prefix/bin/python" ]; then
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "python=$version" >&2
fi
echo "$prefix/bin/python"
