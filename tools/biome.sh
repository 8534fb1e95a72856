#!/bin/sh
# Run Biome, the formatter and linter for JavaScript. The first run installs it from npm into the virtual environment.
# Usage: tools/biome.sh VENV ARGUMENT...
set -eu
version=2.6.13

say() { printf '%s\n' "$*" >&2; }
prefix=$(cd "$1" && pwd)/biome
biome=$prefix/node_modules/.bin/biome
shift

if [ "$("$biome" --version 2>/dev/null)" != "Version: $version" ]; then
    if ! command -v node >/dev/null || ! command -v npm >/dev/null; then
        say "Checking the JavaScript needs Node.js 26 and npm. Install them, and run this again."
        exit 1
    fi
    say "Installing for the checks: Biome $version"
    npm install --prefix "$prefix" --no-save --no-audit --no-fund --ignore-scripts "@biomejs/biome@$version" >&2
fi
exec "$biome" "$@"
