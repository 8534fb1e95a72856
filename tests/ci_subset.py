"""The slow tests that CI runs. The choice depends only on names and marks, so it is the same on every machine."""

from fnmatch import fnmatchcase

WHOLE_FILES = (
    # Crashes and outages
    "tests/acceptance/chaos/*",
    "tests/acceptance/postgres/*",
    "tests/acceptance/power/*",
    "tests/conformance/ledger/*",
    "tests/simulation/*",
    "*crash*",
    "*_failover.py",
    "*_lost_commits.py",
    "*_faults.py",
    "*_kills.py",
    "*_recovery.py",
    "*_restart*",
    "*_restore.py",
    # Money
    "tests/acceptance/reruns/test_sequences.py",
    "tests/integration/scheduler/accounts/*",
    "tests/integration/batches/provider_batches/*",
    "tests/integration/sdk/app_workers/test_beside_the_service.py",
    "tests/integration/sdk/app_workers/test_undos.py",
    "tests/integration/server/dashboard/test_what_runs.py",
    "*_caps.py",
    "*_quotas.py",
    "*_reuse.py",
    "*_usage.py",
    # Access
    "*access*",
    "*_spiffe.py",
    # Compatibility
    "tests/architecture/*",
    "tests/compatibility/*",
    # The manual's pages
    "tests/acceptance/docs/*",
    "*_guide.py",
    # No fast test runs on Ray
    "*_on_ray.py",
)
"""CI runs every test of these files. A test of such a subject in another file has the mark `critical`."""


def outside_subset(items):
    """Return the slow cases that CI leaves out.

    A test stays or goes with all its cases, because they may be different checks of one run.
    """
    slow = [item for item in items if item.get_closest_marker("slow")]
    chosen = {_test_of(item) for item in slow if _always_runs(item)}
    return {item for item in slow if _test_of(item) not in chosen}


def _test_of(case):
    return case.nodeid.partition("[")[0]


def _always_runs(case):
    path = case.nodeid.partition("::")[0]
    return case.get_closest_marker("critical") is not None or any(fnmatchcase(path, pattern) for pattern in WHOLE_FILES)
