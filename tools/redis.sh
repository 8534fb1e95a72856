#!/bin/sh
# Install Debian's Redis package for the tests and benchmarks, if it is missing and this script runs as root.
# Always exits with 0. Those that need Redis report that it is missing.
set -eu

say() { printf '%s\n' "$*" >&2; }

command -v redis-server >/dev/null && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "Redis is not installed; installing the package redis-server"
    # Keep the package from starting a server on port 6379.
    policy=${POLICY_RC_D:-/usr/sbin/policy-rc.d}
    if [ ! -e "$policy" ]; then
        trap 'rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
    fi
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-confold redis-server >&2 || true
fi
command -v redis-server >/dev/null ||
    say "Redis is not installed: its tests and benchmarks cannot run. On Debian or Ubuntu run: sudo apt-get install redis-server"
