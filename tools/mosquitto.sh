#!/bin/sh
# Install Debian's Mosquitto package for the tests, if it is missing and this script runs as root.
# Always exits with 0. Those that need Mosquitto report that it is missing.
set -eu

say() { printf '%s\n' "$*" >&2; }
installed() { [ -x /usr/sbin/mosquitto ] || command -v mosquitto >/dev/null; }

installed && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "Mosquitto is not installed; installing the package mosquitto"
    # Keep the package from starting a server on port 1883.
    policy=${POLICY_RC_D:-/usr/sbin/policy-rc.d}
    if [ ! -e "$policy" ]; then
        trap 'rm -f "$policy"' EXIT
        printf '#!/bin/sh\nexit 101\n' >"$policy" && chmod +x "$policy"
    fi
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
            -o Dpkg::Options::=--force-confold mosquitto >&2 || true
fi
installed ||
    say "Mosquitto is not installed: its tests cannot run. On Debian or Ubuntu run: sudo apt-get install mosquitto"
