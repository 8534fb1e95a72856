#!/bin/sh
# Install Debian's PostgreSQL, PgBouncer and OpenSSL for the tests, if they are missing and this script runs as root.
# Always exits with 0. Without a program, the tests that need it are skipped, or fail if CI=true.
set -eu

say() { printf '%s\n' "$*" >&2; }
has_postgres() {
    for program in /usr/lib/postgresql/*/bin/postgres; do
        [ -x "$program" ] && return 0
    done
    command -v postgres >/dev/null
}
missing() {
    has_postgres || printf ' postgresql'
    [ -x /usr/sbin/pgbouncer ] || command -v pgbouncer >/dev/null || printf ' pgbouncer'
    command -v openssl >/dev/null || printf ' openssl'
}

packages=$(missing)
[ -z "$packages" ] && exit 0
if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "Installing for the tests:$packages"
    if ! has_postgres; then
        # Keep the package from creating and starting a default cluster on port 5432.
        settings=${CREATECLUSTER_CONF:-/etc/postgresql-common/createcluster.conf}
        [ -e "$settings" ] || { mkdir -p "${settings%/*}" && echo 'create_main_cluster = false' >"$settings"; }
    fi
    # shellcheck disable=SC2086  # one word for each package
    apt-get update -qq >&2 &&
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-confold $packages >&2 || true
fi
packages=$(missing)
[ -z "$packages" ] || say "Some tests are skipped. On Debian or Ubuntu run: sudo apt-get install$packages"
