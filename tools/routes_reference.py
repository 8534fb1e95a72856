"""Generate the reference of the service's routes, with the role that each one needs."""

import inspect
from collections import defaultdict
from typing import Final

from wsaios.server.access.identity import Role
from wsaios.server.rest.app import ROUTES
from wsaios.server.rest.routing import API, Operation

FOR_TENANT_ADMINS: Final = frozenset({"create_key", "list_keys", "revoke_key", "list_audit_entries", "list_tenants"})
"""The admin routes that the admin of any tenant may use. The access rules keep the others for global admins."""
_TITLES: Final = {"openai": "OpenAI's API", "anthropic": "Anthropic's API"}
_INTRODUCTION: Final = f"""\
These are the routes of [the service](../how-to/run-the-service.md), each with the lowest
[role](../how-to/control-access.md#roles) that may use it. Paths are under `{API}`, except those of
[the gateway](../how-to/use-the-openai-api.md), which start with `/v1` or `/v2`.

The service's `/docs` describes every parameter and field. For paging, errors and limits, see
[REST conventions and bounds](rest.md)."""


def page() -> str:
    """Return the page as Markdown, with one table for each tag of the OpenAPI description."""
    operations_by_title: defaultdict[str, list[Operation]] = defaultdict(list)
    for group in sorted(ROUTES, key=lambda group: group.third_party):
        operations_by_title[_TITLES.get(group.tag, group.tag.capitalize())] += group.operations
    parts = ["# REST routes", _INTRODUCTION]
    for title, operations in operations_by_title.items():
        rows = [_row(operation) for operation in sorted(operations, key=lambda operation: operation.template)]
        parts += [f"## {title}", "\n".join(["| route | role | what it does |", "|---|---|---|", *rows])]
    return "\n\n".join(parts)


def _row(operation: Operation) -> str:
    description = " ".join((inspect.getdoc(operation.function) or "").split())
    return f"| `{operation.method} {operation.template.removeprefix(API)}` | {_role(operation)} | {description} |"


def _role(operation: Operation) -> str:
    if operation.role is Role.ADMIN and operation.function.__name__ not in FOR_TENANT_ADMINS:
        return "global admin"
    return operation.role.word
