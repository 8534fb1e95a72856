#!/bin/sh
# Install the npm packages of examples/chat into a virtual environment, where the test of its page finds them.
# Usage: tools/chat_page.sh VENV
set -eu
example=$(dirname "$0")/../examples/chat
prefix=$1/chat-page

cmp -s "$example/package-lock.json" "$prefix/installed" && exit 0
if ! command -v npm >/dev/null; then
    echo "The test of examples/chat needs Node.js 26 and npm. Install them, and run this again." >&2
    exit 1
fi
echo "Installing for the tests: the npm packages of examples/chat" >&2
mkdir -p "$prefix"
cp "$example/package.json" "$example/package-lock.json" "$prefix"
npm ci --prefix "$prefix" --no-audit --no-fund --ignore-scripts >&2
cp "$example/package-lock.json" "$prefix/installed"
