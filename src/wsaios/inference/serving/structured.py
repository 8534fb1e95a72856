"""Turn a model's texts into JSON that fits a schema, asking again when it does not.

The JSON may be inside a code fence or surrounded by text. Of several values, the last valid one wins, because models
sometimes correct themselves. Strings must match their ``format``, and an object that isn't empty needs at least one key
that the schema describes.
"""

import asyncio
from collections.abc import Container, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.json_schema import Mismatch, with_correction
from wsaios.definitions.labels import is_multi_label, labels_in
from wsaios.definitions.loose_answers import omits_fields
from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.inference.formats.endings import Ending, ending_of
from wsaios.inference.formats.label_logprobs import label_logprobs
from wsaios.inference.formats.refusals import is_vague, refused_field
from wsaios.inference.formats.response_format import response_formats
from wsaios.inference.serving.answer_checks import TooCostly, checked_answer, checked_fields
from wsaios.inference.serving.calls import Answer, Call
from wsaios.inference.serving.results import reasoning_hint
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.codec.vectors import as_list
from wsaios.kernel.cut_off import quoted_answer
from wsaios.kernel.ports.model import ErrorResponse, ModelInput, ModelOutput, UnusableAnswer
from wsaios.kernel.reports.views import ANSWER_CUT_OFF

_REMEMBERED_SCHEMAS: Final = 1000
_BAD_PARAMETER: Final = (400, 422, 501)


class SchemaMismatch(GiveUp):
    """No answer fitted the schema."""

    kind = "SchemaMismatch"


class Structured:
    """Asks through `call`, and again up to `retries` times. Inputs without a schema pass through unchanged.

    `field_rows` are the rows whose schema was made from `fields`.
    """

    def __init__(self, call: Call, retries: int, field_rows: Container[int] = ()) -> None:
        self._call = call
        self._retries = retries
        self._field_rows = field_rows

    async def __call__(self, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Return outputs whose values are parsed JSON. Rows that must be asked again are asked together."""
        answers = list(await self._call(inputs))
        pending = [at for at, given in enumerate(inputs) if given.schema is not None]
        constrained: set[int] = set()
        asked = 1
        while pending:
            again = {}
            for at in pending:
                retries = 0 if at in constrained else self._retries
                has_fields = inputs[at].row in self._field_rows
                verdict = await judged(inputs[at], answers[at], asked, retries, has_fields=has_fields)
                if isinstance(verdict, ModelInput):
                    again[at] = verdict
                else:
                    answers[at] = verdict
            pending = list(again)
            constrained = {at for at, given in again.items() if given.constrain_after is not None}
            asked += 1
            for at, answer in zip(pending, await self._ask_again(list(again.values())), strict=True):
                answers[at] = answer
        return answers

    async def _ask_again(self, inputs: list[ModelInput]) -> Sequence[Answer]:
        try:
            return await self._call(inputs) if inputs else ()
        except Exception as error:  # noqa: BLE001  # the rows that are already answered keep their answers
            return [error] * len(inputs)


async def judged(
    given: ModelInput, answer: Answer, asked: int, retries: int, *, has_fields: bool
) -> Answer | ModelInput:
    """Return the final answer of a row that was `asked` so often, or the input with which to ask again."""
    may_ask_again = asked <= retries and not given.at_most_once
    verdict = await _checked(given, answer, asked, may_correct=may_ask_again, has_fields=has_fields)
    if isinstance(verdict, ModelOutput) or not may_ask_again:
        return verdict
    output = answer.paid if isinstance(answer, UnusableAnswer) else answer
    if isinstance(output, ModelOutput) and output.constrain_after is not None:
        return replace(given, constrain_after=output.constrain_after)
    return verdict


async def _checked(
    given: ModelInput, answer: Answer, asked: int, *, may_correct: bool, has_fields: bool
) -> Answer | ModelInput:
    """Return the answer with its parsed value, or its error, or the input that asks for a correction."""
    if isinstance(answer, Exception) or given.schema is None or answer.tool_calls:
        return answer
    text = answer.value if isinstance(answer.value, str) else msgspec.json.encode(as_list(answer.value)).decode()
    cut_off = ending_of(answer) == Ending.CUT_OFF
    labels = None if is_multi_label(given.schema) else labels_in(given.schema)
    check = checked_fields if has_fields else checked_answer
    try:
        value = await check(text, given.schema, cut_off=cut_off)
    except TooCostly as error:
        return SchemaMismatch(f"{error}; simplify the schema{quoted_answer(text)}")
    except Mismatch as mismatch:
        if cut_off:
            # Another answer would meet the same limit.
            wanted = "valid JSON" if labels is None else "a label"
            remedy = f"raise max_tokens{reasoning_hint(answer)}"
            return SchemaMismatch(f"{ANSWER_CUT_OFF} {wanted}; {remedy}")
        if not may_correct:
            tries = f" after {asked} tries" if asked > 1 else ""
            reason = (
                f"does not fit the schema{tries}: {mismatch}" if labels is None else f"is none of the labels{tries}"
            )
            return SchemaMismatch(f"the answer {reason}{quoted_answer(text)}")
        return replace(given, messages=with_correction(given.messages, text, mismatch, given.schema))
    if labels is not None and answer.logprobs is not None:
        answer = replace(answer, logprobs=label_logprobs(answer.logprobs, value, labels))
    if has_fields and isinstance(value, dict) and omits_fields(text, value):
        answer = replace(answer, origin=replace(answer.origin or Origin(), omits_fields=True))
    return replace(answer, value=value)


class ResponseFormats:
    """Adds to each input with a schema the most exact ``response_format`` that an OpenAI-compatible server accepts."""

    def __init__(self) -> None:
        self._accepted: dict[bytes, int] = {}

    async def ask(self, call: Call, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Call the server. A ``response_format`` among an input's own parameters is left as it is."""
        if len(inputs) == 1:
            return [await self._ask(call, inputs[0])]
        if all(given.schema is None for given in inputs):
            return await call(inputs)
        return await asyncio.gather(*(self._ask(call, given) for given in inputs))

    async def _ask(self, call: Call, given: ModelInput) -> Answer:
        if given.schema is None or "response_format" in given.params:
            return (await call([given]))[0]
        formats = response_formats(given.schema, given.params)
        key = msgspec.json.encode(formats[0])
        # A refusal may be about the row, so a format is given up only once a simpler one has worked.
        for index in range(self._accepted.get(key, 0), len(formats)):
            (answer,) = await call([replace(given, params=given.params | formats[index])])
            if isinstance(answer, ModelOutput):
                if len(self._accepted) >= _REMEMBERED_SCHEMAS:
                    self._accepted.clear()
                self._accepted[key] = index
            if not may_refuse_format(answer, proven=self._accepted.get(key) == index):
                break
        return answer


def may_refuse_format(answer: Answer, *, proven: bool) -> bool:
    """Return whether an error may be about the ``response_format``, which is `proven` if it has worked before."""
    if not isinstance(answer, ErrorResponse):
        return False
    # With several endpoints, one may refuse a format that another has accepted.
    named = any(word in str(answer.body) for word in ("response_format", "json_schema"))
    field = "" if is_vague(answer) else refused_field(answer)
    is_about_another = bool(field) and not any(word in str(field) for word in ("format", "schema", "grammar"))
    return named or (not proven and answer.status_code in _BAD_PARAMETER and not is_about_another)
