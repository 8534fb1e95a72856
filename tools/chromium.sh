#!/bin/sh
# Install Debian's Chromium for the dashboard's tests, if it is missing and this script runs as root.
# Always exits with 0. Without it, those tests are skipped, or fail if CI=true.
set -eu

command -v chromium >/dev/null && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    echo "Installing for the tests: chromium" >&2
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium fonts-liberation >&2 || true
fi
command -v chromium >/dev/null || echo "The dashboard's tests are skipped. On Debian run: sudo apt-get install chromium" >&2
