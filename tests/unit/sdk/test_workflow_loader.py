"""What runs call is made known once; what failed is told apart, and tried again with the next run."""

import asyncio
from pathlib import Path
from typing import Any, cast

import pytest

from tests.polling import eventually
from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.errors import InvalidInput
from wsaios.registry.registry import Registry
from wsaios.scheduler.service.workflows.runs import WorkflowService
from wsaios.sdk.embedded import run_handlers
from wsaios.sdk.embedded.run_handlers import HandlerResolver, register_plan_handlers, restore_run_handlers
from wsaios.sdk.workflows import Workflow


class FakeCollaborators:
    """Has handlers, the plans of versions and a log; what is not as it should be breaks in its own way."""

    def __init__(self) -> None:
        self.registry = Registry(Config(Path.cwd()), lanes_of(Settings()), self)
        self.told: list[tuple[str, str, str]] = []

    async def plan(self, version: str) -> WorkflowPlan:
        """The plan of a version."""
        if version == "absent":
            raise InvalidInput("version", "there is none")
        flow = Workflow("flow")
        flow.step("one", handler=f"json:{version}")
        return flow.check()

    def register(self, plan: WorkflowPlan) -> None:
        if plan.steps[0].handler == "json:dump":
            raise OSError("no room")
        register_plan_handlers(self.registry, {}, plan)

    def warning(self, event: str, **fields: Any) -> None:
        """Something is odd."""
        self.told.append(("warning", fields["version"], fields["reason"]))

    def error(self, event: str, **fields: Any) -> None:
        """Something is wrong."""
        self.told.append(("error", fields["version"], fields["reason"]))


async def test_a_version_that_fails_is_named_and_keeps_no_other_from_being_known() -> None:
    fake = FakeCollaborators()
    versions = ["absent", "dump", "loads", "nothing"]
    failed = await restore_run_handlers(fake.register, cast("WorkflowService", fake), fake, versions)
    assert (failed, list(fake.registry.specs)) == ({"absent", "dump", "nothing"}, ["json:loads"])
    kinds = [(kind, version) for kind, version, _ in fake.told]
    assert kinds == [("warning", "absent"), ("error", "dump"), ("warning", "nothing")]
    assert fake.told[1][2] == "OSError: no room"


async def test_what_failed_is_tried_again_with_the_next_run_and_not_with_each(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_handlers, "RETRY_INTERVAL_S", 0.05)
    tried: list[set[str]] = []
    good = {"fine"}

    async def recall(versions: set[str]) -> set[str]:
        tried.append(versions)
        return versions - good

    resolver = HandlerResolver(recall)
    await resolver.resolve(["fine", "late"])
    for _ in range(9):
        resolver.begun(["fine", "late"])
    await asyncio.sleep(0)
    assert tried == [{"fine", "late"}]
    good.add("late")
    await eventually(lambda: len(tried) >= 2)
    resolver.begun(["fine", "late"])
    await resolver.close()
    await asyncio.sleep(0.1)
    assert tried == [{"fine", "late"}, {"late"}]


async def test_what_no_run_asks_for_again_is_left_alone_and_so_is_all_behind_the_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(run_handlers, "RETRY_INTERVAL_S", 0.01)
    tried: list[set[str]] = []

    async def recall(versions: set[str]) -> set[str]:
        tried.append(versions)
        return versions

    resolver = HandlerResolver(recall)
    await resolver.resolve(["late"])
    await asyncio.sleep(0.05)
    assert len(tried) == 1
    resolver.begun(["late"])
    await asyncio.sleep(0)
    resolver.begun(["late"])
    await resolver.close()
    await asyncio.sleep(0.05)
    assert len(tried) == 2
