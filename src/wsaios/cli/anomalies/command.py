"""``wsaios anomalies``: find the anomalies in a recorded time series."""

from typing import Final

from wsaios.cli.anomalies.options import AnomalyOptions
from wsaios.cli.common.struct_options import command_of


def _anomalies(options: AnomalyOptions) -> None:
    """Find anomalies in a time series from a file or Prometheus, by comparing it with a forecast.

    Times without a zone are in UTC. Space the points evenly, because a missing one shifts the later ones against the
    season. Exits with 1 if it finds an anomaly.
    """
    from wsaios.cli.anomalies.run import anomalies as run

    run(options)


anomalies: Final = command_of(_anomalies, AnomalyOptions, "anomalies")
