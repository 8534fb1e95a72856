#!/bin/sh
# Install Debian's iproute2 package for the cluster's chaos run, if it is missing and this script runs as root.
# Always exits with 0. The run reports that it is missing.
set -eu

command -v ip >/dev/null && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    echo "ip is not installed; installing the package iproute2" >&2
    apt-get update -qq >&2 && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq iproute2 >&2 || true
fi
command -v ip >/dev/null ||
    echo "ip is not installed: the cluster's chaos run needs it. On Debian or Ubuntu run: sudo apt-get install iproute2" >&2
