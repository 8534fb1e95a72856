"""Describe the triggers that need attention."""

import shlex
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from wsaios.definitions.triggers.cron import Cron
from wsaios.definitions.triggers.periods import MAX_BACKFILL_TIMES
from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.monitoring.attention import AttentionItem
from wsaios.kernel.ports.ledger import FactOf, FactsOf, Reads
from wsaios.kernel.reports.views import amount
from wsaios.kernel.workflows.trigger import (
    TRIGGER_STATES,
    Gap,
    StartWorkflow,
    TimeRecord,
    TriggerParsers,
    TriggerSpec,
    TriggerState,
)
from wsaios.scheduler.core.triggers.gaps import backfill_remedy
from wsaios.scheduler.core.triggers.problems import compiled_copy, count_times, overdue, problems_of, unfilled_gaps
from wsaios.scheduler.core.triggers.registry import (
    FAILED_TIMES,
    HISTORY_SNAPSHOTS,
    SPECS,
    RegisteredTrigger,
    whole_history,
)
from wsaios.scheduler.core.workflows.catalog import WORKFLOW
from wsaios.scheduler.service.attention.work import START_COMMAND

_MAX_COMMANDS: Final = 5
"""The backfills that one entry suggests. The next ones follow when these are done."""
_PUBLISH: Final = "publish its workflow with `wsaios workflow publish FILE`"
_COMMANDS: Final = {"task": "wsaios task", "batch": "wsaios batch", "run": "wsaios workflow"}


def stored_triggers(reads: Reads, parsers: TriggerParsers, tenant: str) -> list[RegisteredTrigger]:
    """Read the triggers of a tenant, or all, without taking ownership of the ledger."""
    triggers = []
    for stored_spec in reads.asked(FactsOf(SPECS)).facts:
        try:
            spec = msgspec.convert(stored_spec, TriggerSpec)
        except msgspec.ValidationError:
            # A newer release may have written a kind of trigger that is unknown here.
            continue
        if _is_shown(spec, tenant) and (status := _stored_state(reads, spec.name)) is not None:
            trigger = RegisteredTrigger(spec, status)
            triggers.append(compiled_copy(trigger, parsers, lambda name: _is_published(reads, name)))
    return sorted(triggers, key=lambda trigger: (trigger.status.since_us, trigger.spec.name))


def trigger_items(
    triggers: Iterable[RegisteredTrigger], now_us: int, tenant: str, *, has_scheduler: bool
) -> Iterator[AttentionItem]:
    """Describe each problem of a tenant's triggers, under the names that it knows, or of all triggers."""
    for trigger in triggers:
        if _is_shown(trigger.spec, tenant):
            name = trigger.spec.name.removeprefix(f"{tenant}:") if tenant else trigger.spec.name
            yield from _items_of(trigger, name, now_us, has_scheduler=has_scheduler)


def _items_of(trigger: RegisteredTrigger, name: str, now_us: int, *, has_scheduler: bool) -> Iterator[AttentionItem]:
    status = trigger.status
    problems = problems_of(trigger, now_us)
    if "broken" in problems:
        what = _needs_attention(name, problems["broken"])
        repair = _PUBLISH if isinstance(trigger.spec.start, StartWorkflow) else "correct its declaration"
        yield AttentionItem("trigger_broken", what, f"{repair}, or run `{_command('remove', name)}`", name)
    if status.skipping is not None:
        work = status.skipping.work
        remedy = f"let {work} finish, or cancel it with `{_COMMANDS[kind_of(work)]} cancel {work}`"
        yield AttentionItem("trigger_stuck", f"the trigger {name} {status.skipping}", remedy, name, [work])
    if caught_up := overdue(trigger, now_us).caught_up:
        what = f"the trigger {name} has {amount(caught_up, 'overdue time')}, because no scheduler fires it"
        remedy = f"start a scheduler with `{START_COMMAND}`, which catches up by itself"
        yield AttentionItem("trigger_overdue", what, remedy, name)
    if trigger.cron is not None and (gaps := unfilled_gaps(trigger, now_us)):
        remedy = _unfilled_remedy(trigger, name, trigger.cron, gaps, is_firing=has_scheduler and not caught_up)
        yield AttentionItem("trigger_dropped", _needs_attention(name, problems["dropped"]), remedy, name)
    elif "dropped" in problems:
        remedy = f"`{_command('show', name)}` lists its recent times"
        yield AttentionItem("trigger_dropped", _needs_attention(name, problems["dropped"]), remedy, name)
    if status.failed is not None and not status.paused:
        work = status.failed.work
        verb = "retry" if kind_of(work) == "run" else "replay"
        remedy = f"fix the cause, and run `{_COMMANDS[kind_of(work)]} {verb} {work}`"
        yield AttentionItem("trigger_failed", _needs_attention(name, problems["failed"]), remedy, name, [work])


def _needs_attention(name: str, problem: str) -> str:
    return f"the trigger {name} needs attention: {problem}"


def _unfilled_remedy(trigger: RegisteredTrigger, name: str, cron: Cron, gaps: list[Gap], *, is_firing: bool) -> str:
    """Say how to make up for the gaps, with commands that the trigger's queue has room for."""
    fits_in_queue = count_times(cron, gaps) <= MAX_BACKFILL_TIMES
    if trigger.backfill_waiting or (trigger.status.live and trigger.status.last_role == "past"):
        remedy = f"let its backfill finish; `{_command('show', name)}` shows its progress"
    else:
        remedy = backfill_remedy(name, cron, gaps[: _MAX_COMMANDS if fits_in_queue else 1])
    return remedy if is_firing else f"start a scheduler, and {remedy}"


def _command(verb: str, name: str) -> str:
    return shlex.join(["wsaios", "trigger", verb, *(["--", name] if name.startswith("-") else [name])])


def _is_shown(spec: TriggerSpec, tenant: str) -> bool:
    return not tenant or (spec.owner == tenant and spec.name.startswith(f"{tenant}:"))


def _stored_state(reads: Reads, name: str) -> TriggerState | None:
    """Read a trigger's state, with its whole history if that may have dropped times. None if it was just removed."""
    facts = reads.asked(FactOf(TRIGGER_STATES, name)).facts
    if not facts:
        return None
    status = msgspec.convert(facts[0], TriggerState)
    if status.dropped_us and (snapshots := reads.asked(FactOf(HISTORY_SNAPSHOTS, name)).facts):
        status.history = whole_history(msgspec.convert(snapshots[0], list[TimeRecord]), status.history)
    for failed in reads.asked(FactOf(FAILED_TIMES, name)).facts:
        status.backfills = msgspec.convert(failed, list[TimeRecord]) + status.backfills
    return status


def _is_published(reads: Reads, workflow: str) -> bool:
    return bool(reads.asked(FactOf(WORKFLOW, workflow)).facts)
