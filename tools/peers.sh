#!/bin/sh
# Create the virtual environment of the benchmark peers from a file of pins, unless it is up to date.
# Usage: tools/peers.sh PYTHON FOLDER [PINS]
set -eu
python=$1
folder=$2
cd "$(dirname "$0")/.."
here=$(pwd -P)
pins=${3:-constraints/peers.txt}

# An environment's scripts contain its absolute path, so recreate it if the checkout moved or the pins changed.
[ "$(cat "$folder/.place" 2>/dev/null)" = "$here" ] && cmp -s "$pins" "$folder/.pins" && exit 0
printf 'creating %s from %s\n' "$folder" "$pins" >&2
"$python" -m venv --clear "$folder"
"$folder/bin/python" -m pip --disable-pip-version-check --no-input install -q --no-deps -r "$pins" >&2
"$folder/bin/python" -m pip --disable-pip-version-check check >&2
cp "$pins" "$folder/.pins"
echo "$here" >"$folder/.place"
