#!/bin/sh
# Install Debian's Prometheus package, which includes promtool, for the tests, if it is missing and this script runs as root.
# Always exits with 0. Those that need Prometheus report that it is missing.
set -eu

say() { printf '%s\n' "$*" >&2; }

command -v prometheus >/dev/null && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "Prometheus is not installed; installing the package prometheus"
    # Keep the package from starting a server on port 9090.
    policy=${POLICY_RC_D:-/usr/sbin/policy-rc.d}
    if [ ! -e "$policy" ]; then
        trap 'rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
    fi
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o Dpkg::Options::=--force-confold prometheus >&2 || true
fi
command -v prometheus >/dev/null ||
    say "Prometheus is not installed: its test cannot run. On Debian or Ubuntu run: sudo apt-get install prometheus"
