"""List the keys that the installed WSAIOS takes in wsaios.toml.

``python -m tests.compatibility.config_keys`` appends new ones to config_keys.txt. Add a new table to `TABLES` first.
"""

import tomllib
from pathlib import Path

from tests.compatibility import facts
from wsaios.config.file import parse_config
from wsaios.kernel.errors import InputError

LIST = Path(__file__).with_name("config_keys.txt")
_ALERTS = ("queue_length", "utilization", "latency")
_POLICIES = ("priority", "multifactor", "deadline", "critical_path", "mlfq")
_HEADERS = (
    *("access", "access.jwt", "access.quotas.NAME", 'access.spiffe."spiffe://domain/NAME"'),
    *("alerts", "alerts.degrade", "alerts.scale.NAME", "alerts.webhook"),
    *(f"alerts.{alert}{lane}" for alert in _ALERTS for lane in ("", ".lanes.NAME")),
    *("anomalies", "anomalies.failures", "anomalies.forecast", "anomalies.overdue", "anomalies.resources"),
    *("celery.NAME", "cluster", "cluster.health", "lanes.NAME", "limits.ON", "limits.ON.learn"),
    *("model_pool", "models.NAME", "[models.NAME.endpoints]", "models.NAME.health", "models.NAME.price"),
    *("expressions", "kafka.NAME", "ledger", "mqtt", "payloads", "plugins", "policy", "prices.NAME", "traces"),
)
_CELERY_APP = 'celery.NAME]\nbroker = "redis://broker"\nbackend = "redis://backend"\ntasks = ["a"]\nslots = 1'
# The name of each table in the list, and TOML that ends inside that table.
TABLES = {
    "top level:": "",
    **{f"[{header}]": f"[{header}]" for header in _HEADERS},
    "[celery.NAME.options]": f"[{_CELERY_APP}\n[celery.NAME.options]",
    **{f"[lanes.NAME] of {engine}:": f'[lanes.NAME]\nengine = "{engine}"' for engine in ("celery", "ray")},
    **{f"[policy.set] of {name}:": f'[policy]\nname = "{name}"\n[policy.set]' for name in _POLICIES},
}


def current():
    """One line per key."""
    return {f"{name} {key}" for name, start in TABLES.items() for key in _keys(start)}


def _keys(start):
    """Return the keys that the parser lists when it finds an unknown one in this table."""
    try:
        parse_config(tomllib.loads(f'{start}\n"?" = 1'), "wsaios.toml", Path())
    except InputError as error:
        if error.where.endswith('"?"') and "the keys are " in error.reason:
            return error.reason.partition("the keys are ")[2].split(", ")
    return []


if __name__ == "__main__":
    facts.append(LIST, current())
