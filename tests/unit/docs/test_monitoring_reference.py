"""The tables from which the reference of monitoring is generated list exactly what the code reports."""

import re

from tests.architecture.modules import ROOT
from wsaios.kernel.monitoring.attention_kinds import KINDS
from wsaios.monitoring.metrics.catalog import METRICS

SOURCE = ROOT / "src" / "wsaios"


def test_the_described_metrics_are_those_that_are_exported():
    source = (SOURCE / "monitoring/metrics/exposition.py").read_text(encoding="utf-8")
    assert set(re.findall(r'"(wsaios_\w+)"', source)) == set(METRICS)


def test_the_described_kinds_are_those_that_are_listed():
    source = "".join(path.read_text(encoding="utf-8") for path in (SOURCE / "scheduler/service/attention").glob("*.py"))
    kinds = re.findall(r'AttentionItem\(\s*f?"([^"]+)"', source)
    assert {kind.replace("{noun}", noun) for kind in kinds for noun in ("task", "run")} == set(KINDS)
