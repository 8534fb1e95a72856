"""Published workflows: the versions under each name, and the routing of new runs between them."""

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from wsaios.definitions.workflow.definition import Definition
from wsaios.kernel.errors import InvalidInput, NotPossible, UnknownWorkflow
from wsaios.kernel.ports.events import Publish, Route
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.run import Published, PublishedVersion
from wsaios.scheduler.core.state.task_table import TaskTable

WORKFLOW: Final = "workflow"
"""Fact component that maps a workflow name to its `Published` record. The ledger keeps those names' definitions."""
ALL: Final = 100
"""The percentage that stands for all new runs."""


class Catalog:
    """Publishes workflow versions and sets their routes.

    All its state is stored as facts, so a client can change it too, by locking the ledger for one commit. Each function
    in `listeners` is called with the name of a workflow that has changed.
    """

    def __init__(self, table: TaskTable, facts: Sequence[tuple[str, str, Any]]) -> None:
        self._table = table
        self._workflows = {
            key: msgspec.convert(value, Published, strict=False)
            for component, key, value in facts
            if component == WORKFLOW
        }
        self.listeners: list[Callable[[str], None]] = []

    def shares(self, name: str) -> dict[str, int]:
        """Return the percentage of new runs that each version gets. Empty if the name was never published."""
        workflow = self._workflows.get(name)
        if workflow is None:
            return {}
        routed = {workflow.numbered(number): share for number, share in workflow.route.items()}
        return {entry.version: share for entry, share in routed.items() if entry is not None}

    def route_of(self, name: str) -> dict[int, int]:
        """Return the percentage of new runs by version number. Empty if the name was never published."""
        return self._workflows[name].route if name in self._workflows else {}

    def author_of(self, definition: Definition, run_tenant: str) -> str:
        """Return the tenant whose key has sent the definition of a run. The owner's belong to the default tenant.

        The service stores a tenant's definition as ``TENANT:NAME``, without imports. One that is not published can only
        have come with a run of that tenant.
        """
        prefix, colon, _ = definition.name.partition(":")
        if not colon or definition.imports:
            return DEFAULT_TENANT
        published = self._workflows.get(definition.name)
        is_published_by_tenant = published is not None and not published.reserved
        return prefix if is_published_by_tenant or prefix == run_tenant else DEFAULT_TENANT

    def published_by(self, tenant: str) -> list[str]:
        """Return the names of the workflows that a tenant's keys have published."""
        prefix = f"{tenant}:"
        return [name for name, workflow in self._workflows.items() if name.startswith(prefix) and not workflow.reserved]

    def remove(self, name: str) -> None:
        """Delete a published workflow, if it exists."""
        if self._workflows.pop(name, None) is not None:
            self._table.commit.facts.append((WORKFLOW, name, None))
            for listener in self.listeners:
                listener(name)

    def publish(self, event: Publish) -> None:
        """Publish a definition, by default for all new runs. One that was published before keeps its number."""
        table = self._table
        stored = event.definition
        stored.created_us = table.now_us
        # A name with a colon looks like a tenant's. If the operator has published it first, no tenant may take it.
        reserved = ":" in stored.name and not event.by_tenant
        workflow = self._workflows.setdefault(stored.name, Published(stored.name, reserved=reserved))
        if workflow.reserved and event.by_tenant:
            error = NotPossible("publish", f"the workflow {stored.name!r}", "the owner's", "choose another name")
            table.reply(event.token, error=error)
            return
        existing = next((entry for entry in workflow.versions if entry.version == stored.version), None)
        number = existing.number if existing is not None else len(workflow.versions) + 1
        if existing is None:
            new_version = PublishedVersion(number, stored.version, event.note, event.who, table.now_us, event.inputs)
            workflow.versions = [*workflow.versions, new_version]
        if event.routed or not workflow.route:
            workflow.route = {number: ALL}
        table.commit.definitions.append(stored)
        self._store(workflow)
        table.reply(event.token, number)

    def route(self, event: Route) -> None:
        """Split new runs between versions by percentage."""
        workflow = self._workflows.get(event.name)
        if workflow is None:
            self._table.reply(event.token, error=UnknownWorkflow(event.name))
            return
        missing = [number for number in event.shares if workflow.numbered(number) is None]
        if missing:
            available = ", ".join(f"v{entry.number}" for entry in workflow.versions)
            reason = f"it has no version {missing[0]}; available versions: {available}"
            self._table.reply(event.token, error=UnknownWorkflow(event.name, reason))
        elif sum(event.shares.values()) != ALL or min(event.shares.values()) < 0:
            reason = f"must be non-negative percentages that add up to 100; the total is {sum(event.shares.values())}"
            self._table.reply(event.token, error=InvalidInput("route", reason))
        else:
            workflow.route = {number: share for number, share in event.shares.items() if share}
            self._store(workflow)
            self._table.reply(event.token, msgspec.structs.replace(workflow))

    def _store(self, workflow: Published) -> None:
        self._table.commit.facts.append((WORKFLOW, workflow.name, msgspec.to_builtins(workflow, str_keys=True)))
        for listener in self.listeners:
            listener(workflow.name)
