#!/bin/sh
# Install Debian's etcd package for the tests, if it is missing and this script runs as root.
# Always exits with 0. Those that need etcd report that it is missing.
set -eu

say() { printf '%s\n' "$*" >&2; }

command -v etcd >/dev/null && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "etcd is not installed; installing the package etcd-server"
    # Keep the package from starting a server on port 2379.
    policy=${POLICY_RC_D:-/usr/sbin/policy-rc.d}
    if [ ! -e "$policy" ]; then
        trap 'rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
    fi
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-confold etcd-server >&2 || true
fi
command -v etcd >/dev/null ||
    say "etcd is not installed: its tests cannot run. On Debian or Ubuntu run: sudo apt-get install etcd-server"
