#!/bin/sh
# Install a program from conda-forge into VENV/PACKAGE for the tests, if it is missing and micromamba is there.
# Always exits with 0. Without the program, the tests that need it are skipped, or fail if CI=true.
# Usage: tools/conda_install.sh VENV PACKAGE [PROGRAM]
set -eu

say() { printf '%s\n' "$*" >&2; }
package=$2
program=${3:-$2}
prefix=$(cd "$1" && pwd)/$package
installed() { [ -x "$prefix/bin/$program" ] || command -v "$program" >/dev/null; }

installed && exit 0
if command -v micromamba >/dev/null; then
    say "Installing for the tests: $package"
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$package" >&2 || true
fi
installed || say "$package is not installed, so its tests are skipped. Install it, or micromamba, which can fetch it."
