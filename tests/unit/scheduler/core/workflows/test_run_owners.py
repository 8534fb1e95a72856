"""Who has defined a run and who has started it, which decides whether it gets the owner's events."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage
from wsaios.kernel.workflows.run import NewRun
from wsaios.scheduler.core.workflows.catalog import WORKFLOW, Catalog
from wsaios.scheduler.core.workflows.event_waits import EventWaits
from wsaios.scheduler.core.workflows.run_accounts import RunAccounts
from wsaios.scheduler.core.workflows.runs import Runs


@pytest.mark.parametrize(
    "name, imports, run_tenant, author",
    [
        ("acme", [], "acme", "default"),
        ("acme:inline", [], "acme", "acme"),
        ("acme:inline", ["module"], "acme", "default"),
        ("acme:inline", [], "other", "default"),
        ("acme:published", [], "other", "acme"),
        ("acme:reserved", [], "other", "default"),
    ],
)
def test_a_definition_is_a_tenants_only_if_its_key_can_have_sent_it(name, imports, run_tenant, author):
    facts = [
        (WORKFLOW, key, {"name": key, "reserved": "reserved" in key}) for key in ("acme:published", "acme:reserved")
    ]
    assert Catalog(None, facts).author_of(SimpleNamespace(name=name, imports=imports), run_tenant) == author


@pytest.mark.parametrize(
    "fields", [{}, {"max_cost": 5}, {"fails_fast": True}, {"lineage": Lineage(("parent",))}, {"by_tenant": True}]
)
def test_a_run_keeps_its_terms_if_it_has_any(monkeypatch, fields):
    monkeypatch.setattr(RunAccounts, "store", Mock())
    accounts = RunAccounts(SimpleNamespace(lineages=Mock(inherited=lambda lineage: lineage)))
    accounts.begin(1, NewRun(None, "{}", **fields))
    assert accounts.is_started_by_tenant(1) is ("by_tenant" in fields)
    assert [terms.lineage for terms in accounts.by_run.values()] == [fields.get("lineage", NO_LINEAGE)] * len(fields)


def test_a_run_keeps_the_options_of_its_command(monkeypatch):
    monkeypatch.setattr(RunAccounts, "store", Mock())
    accounts = RunAccounts(Mock())
    accounts.begin(1, NewRun(None, "{}", command=(command := SimpleNamespace(followed=False))))
    assert accounts.command_of(1) is command


@pytest.mark.parametrize("tenant, is_owners", [("default", True), ("acme", False)])
def test_a_child_run_whose_parent_is_not_loaded_is_judged_by_its_tenant(tenant, is_owners):
    child = NewRun(None, "{}", tenant)
    assert Runs._is_owners(None, None, child) is is_owners  # noqa: SLF001  # only a restart leaves a parent unloaded


def test_a_step_that_has_stopped_waiting_gets_no_event():
    waits = SimpleNamespace(_run_if_waiting=lambda _: None)
    assert not EventWaits._is_in_reach(waits, (1, 0), "acme")  # noqa: SLF001  # it takes a race with the step's end
