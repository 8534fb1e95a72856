#!/bin/sh
# Install grpcurl from conda-forge into the virtual environment for the tests, if it is missing and micromamba is there.
# Always exits with 0. Without grpcurl, the tests that need it are skipped, or fail if CI=true.
# Usage: tools/grpcurl.sh VENV
set -eu

say() { printf '%s\n' "$*" >&2; }
prefix=$(cd "$1" && pwd)/grpcurl
installed() { [ -x "$prefix/bin/grpcurl" ] || command -v grpcurl >/dev/null; }

installed && exit 0
if command -v micromamba >/dev/null; then
    say "Installing for the tests: grpcurl"
    micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge grpcurl >&2 || true
fi
installed || say "grpcurl is not installed, so its tests are skipped. Install it, or micromamba, which can fetch it."
