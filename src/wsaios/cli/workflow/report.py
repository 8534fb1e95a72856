"""What a command prints when it has followed a run."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from wsaios.kernel.reports.views import RunView


class Report(NamedTuple):
    """A run as text (`lines`) and as JSON (`shown`). If it has failed, `advice` says how to go on."""

    view: RunView
    lines: list[str]
    shown: dict[str, Any]
    advice: Sequence[str] = ()
