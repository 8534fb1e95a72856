"""Generate the reference of metrics, spans and the entries of ``wsaios doctor``."""

import inspect
from types import ModuleType

from wsaios.kernel.monitoring import attention_kinds
from wsaios.monitoring import traces
from wsaios.monitoring.metrics import catalog


def page() -> str:
    """Return the page as Markdown."""
    metrics = [
        f"| `{name}` | {', '.join(f'`{label}`' for label in metric.labels)} | {metric.meaning} |"
        for name, metric in catalog.METRICS.items()
    ]
    kinds = [f"| `{kind}` | {meaning} |" for kind, meaning in attention_kinds.KINDS.items()]
    parts = [
        "# Metrics and spans",
        "[Metrics, traces and logs](../how-to/monitor.md) shows how to collect these.",
        "## Metrics",
        "\n".join(["| name | labels | meaning |", "|---|---|---|", *metrics]),
        _details(catalog),
        "## What needs attention",
        inspect.getdoc(attention_kinds) or "",
        "\n".join(["| kind | meaning |", "|---|---|", *kinds]),
        "## Spans",
        _details(traces),
    ]
    return "\n\n".join(parts)


def _details(module: ModuleType) -> str:
    """Return a module's docstring without its summary."""
    return (inspect.getdoc(module) or "").partition("\n\n")[2]
