#!/bin/sh
# Install Debian's PostgreSQL package for the tests, if it is missing and this script runs as root.
# Always exits with 0. Without a server, the PostgreSQL tests are skipped, or fail if CI=true.
set -eu

say() { printf '%s\n' "$*" >&2; }
is_installed() {
    for program in /usr/lib/postgresql/*/bin/postgres; do
        [ -x "$program" ] && return 0
    done
    command -v postgres >/dev/null
}

is_installed && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "PostgreSQL is not installed; installing the package postgresql"
    # Keep the package from creating and starting a default cluster on port 5432.
    settings=${CREATECLUSTER_CONF:-/etc/postgresql-common/createcluster.conf}
    [ -e "$settings" ] || { mkdir -p "${settings%/*}" && echo 'create_main_cluster = false' >"$settings"; }
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-confold postgresql >&2 || true
fi
is_installed || say "PostgreSQL is not installed: its tests are skipped. On Debian or Ubuntu run: sudo apt-get install postgresql"
