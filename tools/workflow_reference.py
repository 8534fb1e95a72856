"""Generate the reference of workflow fields from the JSON Schema that ``wsaios workflow schema`` prints."""

import re
from collections.abc import Collection, Iterable
from typing import Any

from wsaios.definitions.batch_options import OPTIONS
from wsaios.definitions.workflow.definition import WORK
from wsaios.definitions.workflow.schema import REQUIRES, SCHEMA

# Editors show a description as plain text, so it has no backticks of its own.
CODE = re.compile(r"\$\{ … \}|\{.*?\}|https?://|MODULE:FUNCTION|model/NAME|TENANT:NAME|\b\w*_\w*\b")


def page() -> str:
    """Return the page as Markdown."""
    definitions = SCHEMA["$defs"]
    without_foreach = [name for name in OPTIONS if "foreach" not in REQUIRES[name]]
    parts = [
        "# Workflow fields",
        "[Workflow definitions](workflows.md) explains expressions, templates and the kinds of step.",
        "## Top-level fields",
        _table(SCHEMA),
        "## Step fields",
        f"A step has exactly one of {_names(WORK)}. With `wait_for`, it may have none.",
        _table(definitions["step"], omitted=OPTIONS),
        "### `http`",
        _table(definitions["http"]),
        "### `wait_for`",
        _table(definitions["wait_for"]),
        "### Batch options",
        f"A `model` step with `foreach` takes these options of [a batch](workflows.md#batches): {_names(OPTIONS)}.",
        f"These also work without `foreach`, on the step's `args`: {_names(without_foreach)}.",
        "## Input declarations",
        _table(definitions["declaration"]),
    ]
    return "\n\n".join(parts)


def _table(schema: dict[str, Any], omitted: Collection[str] = ()) -> str:
    rows = ["| field | meaning |", "|---|---|"]
    for name, field in schema["properties"].items():
        if name not in omitted:
            required = " Required." if name in schema["required"] else ""
            rows.append(f"| `{name}` | {_meaning(field)}{required} |")
    return "\n".join(rows)


def _meaning(field: dict[str, Any]) -> str:
    """Return a field's description, or else that of the definition it refers to."""
    if "description" not in field:
        field = SCHEMA["$defs"][field["$ref"].removeprefix("#/$defs/")]
    return CODE.sub(r"`\g<0>`", field["description"])


def _names(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)
