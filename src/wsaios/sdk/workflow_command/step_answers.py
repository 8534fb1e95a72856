"""Find out, before a run starts, which rows of an input a step with ``reuse`` would not pay for."""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import cache
from typing import Any

from wsaios.batches.costs.earlier_texts.workflow_steps import may_ask_the_same
from wsaios.definitions.rendering import render_row
from wsaios.definitions.workflow.definition import Definition, Step, handler_of
from wsaios.definitions.workflow.inputs import bind_input
from wsaios.definitions.workflow.prepared import PreparedStep
from wsaios.definitions.workflow.shared_values import SHARED_VALUES
from wsaios.kernel.batch_definition import BatchDefinition
from wsaios.kernel.errors import ExpressionFailed, InvalidInput, WrongVersion
from wsaios.kernel.stage import Stage
from wsaios.kernel.task import NewTask
from wsaios.kernel.views import BatchView
from wsaios.scheduler.api.requests import AnsweredRequests
from wsaios.scheduler.core.workflows.step_reuse import asks_for_reuse
from wsaios.scheduler.expressions import Cel
from wsaios.scheduler.service.reuse.forecast import numbered_requests
from wsaios.sdk.workflow_command.host import WorkflowHost

NumberedRows = Mapping[int, dict[str, Any]]
"""The rows of an input, by their numbers in its table."""


class StepAnswers:
    """Builds the requests of a model step whose `foreach` is an input, and looks up their answers.

    `given` has the values of all inputs. Without a `tenant`, the answers are those of the caller's.
    """

    def __init__(
        self, host: WorkflowHost, definition: Definition, step: Step, given: Mapping[str, object], tenant: str | None
    ) -> None:
        self._host = host
        self._definition = definition
        self._step = step
        self._handler = handler_of(step)
        self._prepared = PreparedStep(step, Cel())
        self._spec_of = cache(host.model_spec)
        self._given = given
        self._tenant = tenant or ""

    @property
    def is_known(self) -> bool:
        """Whether the requests can be built now, because they use the result of no other step."""
        return not self._prepared.argument_reads

    def may_share_with(self, batch: BatchView) -> bool:
        """Return whether a batch may have made the same requests."""
        options = {**self._step.args, **self._step.batch_options}
        prompts = [options.get("prompt", ""), options.get("system")]
        return may_ask_the_same(batch, self._handler, (text for text in prompts if isinstance(text, str)))

    async def answered(self, input_name: str, rows: NumberedRows) -> set[int]:
        """Return the numbers of the rows that have an answer, or would wait for one that a provider owes."""
        arguments = await asyncio.to_thread(lambda: dict(self._arguments(input_name, rows)))
        numbers = iter(arguments)
        at_provider = bool(self._step.batch_options.get("provider_batch"))
        fingerprints = await self._fingerprints()
        answered: set[int] = set()
        with suppress(WrongVersion):  # the scheduler is of an earlier release, and cannot tell
            for part in numbered_requests(arguments.values()):
                in_part = [next(numbers) for _ in part]
                request = AnsweredRequests(self._handler, part, at_provider, "", self._tenant, fingerprints)
                answered.update(in_part[position] for position in await self._host.ask(request))
        return answered

    async def _fingerprints(self) -> tuple[str, ...]:
        """Identify the command's own model, unless a running scheduler declares the one that will be called."""
        spec = self._spec_of(self._handler)
        if spec is None or (not spec.implicit and await self._host.running_scheduler() is not None):
            return ()
        return spec.fingerprints

    def _arguments(self, input_name: str, rows: NumberedRows) -> Iterator[tuple[int, Mapping[str, object]]]:
        """Yield each row's number and the arguments of its call. The run reports what is invalid."""
        try:
            values = bind_input(self._definition, {**self._given, input_name: list(rows.values())})
            shared: dict[str, Any] = {"input": values, "steps": {}, "run": {}, SHARED_VALUES: {}}
            batch = self._batch_definition(shared)
        except (InvalidInput, ExpressionFailed):
            return
        spec = self._spec_of(self._handler)
        row_of = self._prepared.arguments if self._prepared.batch is None else self._prepared.row
        for index, (number, item) in enumerate(rows.items()):
            with suppress(InvalidInput, ExpressionFailed):
                row = row_of({**shared, "item": item, "index": index}, None)
                yield number, render_row(batch, row, self._handler, spec) if batch.renders else row

    def _batch_definition(self, context: dict[str, Any]) -> BatchDefinition:
        if self._prepared.batch is None:
            return BatchDefinition()
        template = NewTask(self._handler, b"{}", 0)
        template.then = tuple(map(Stage, self._step.then))
        return self._prepared.batch.draft(template, {}, context, self._spec_of, None).definition


def reusing_steps(definition: Definition, input_name: str) -> list[Step]:
    """Return the model steps that ask about each row of an input, and take the answers of any batch."""
    over_rows = (step for step in definition.steps if step.model and step.foreach == f"input.{input_name}")
    return [step for step in over_rows if asks_for_reuse(definition, step)]
