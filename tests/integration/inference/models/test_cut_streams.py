"""Streams that the gateway passes on, and that end like whole ones although a finish reason is missing."""

import pytest

from tests.acceptance.model_service import chat, events
from tests.integration.inference.models.backend import loaded, question
from wsaios.inference.conversation_memory import Caller, current_caller
from wsaios.inference.formats.requests import CHAT, COMPLETIONS, RESPONSES, request_input
from wsaios.inference.openai.errors import ConnectionDropped

BODIES = {CHAT: {"messages": question().messages}, COMPLETIONS: {"prompt": "tea"}, RESPONSES: {"input": "tea"}}


USAGE = {"prompt_tokens": 5, "completion_tokens": 9}
COUNTS = {"choices": [], "usage": USAGE}
TOOL_CALL = {"choices": [{"delta": {"tool_calls": [{"index": 0, "id": "c1", "function": {"name": "brew"}}]}}]}


def piece(reason=None, index=0):
    return {"choices": [{"index": index, "delta": {"content": "tea"}, "finish_reason": reason}]}


async def last_outcome(service, *replies, url=CHAT, **fields):
    remaining = iter(replies)
    service.script = lambda _: next(remaining)
    given = request_input({"url": url, "body": BODIES[url] | fields}, system=None, params={})
    token = current_caller.set(Caller(online=True))
    async with loaded(base_url=service.url, responses_api=False) as model:
        outcomes = [await model.relay(given, lambda _: None) for _ in replies]
    current_caller.reset(token)
    return outcomes[-1]


@pytest.mark.parametrize("url", BODIES)
@pytest.mark.parametrize("reason", ["stop", "tool_calls", "length"])
async def test_a_stream_without_the_usual_finish_reason_is_broken(service, url, reason):
    outcome = await last_outcome(service, events(piece(reason), "[DONE]"), events(piece(), "[DONE]"), url=url)
    assert isinstance(outcome, ConnectionDropped)
    assert "no finish reason" in str(outcome)


@pytest.mark.parametrize("ending", [["[DONE]"], []])
async def test_each_choice_needs_its_finish_reason(service, ending):
    outcome = await last_outcome(service, events(piece(index=1), piece("stop"), *ending), n=2)
    assert isinstance(outcome, ConnectionDropped)


@pytest.mark.parametrize(
    "earlier, last",
    [
        ([piece()], [piece()]),
        ([piece("stop"), COUNTS], [piece(), COUNTS]),
        ([piece("stop"), COUNTS], [piece(), piece() | {"usage": USAGE}]),
        ([piece("stop"), COUNTS], [TOOL_CALL]),
        ([TOOL_CALL, piece("tool_calls"), COUNTS], [piece()]),
    ],
    ids=["never", "closing_counts", "counts_in_last_piece", "only_for_text", "only_for_tools"],
)
async def test_a_whole_stream_needs_no_finish_reason(service, earlier, last):
    assert (await last_outcome(service, events(*earlier, "[DONE]"), events(*last, "[DONE]"))).finish_reason is None


async def test_a_server_with_finish_reasons_only_in_whole_responses_keeps_working(service):
    assert (await last_outcome(service, chat("tea"), events(piece(), "[DONE]"))).finish_reason is None


async def test_running_totals_are_not_closing_counts(service):
    cut = events(piece() | {"usage": USAGE}, piece() | {"usage": USAGE}, "[DONE]")
    assert isinstance(await last_outcome(service, events(piece("stop"), "[DONE]"), cut), ConnectionDropped)


@pytest.mark.parametrize("counts, misses, is_accepted", [([], 2, True), ([COUNTS], 19, False), ([COUNTS], 20, True)])
async def test_a_server_that_stops_sending_finish_reasons_does_not_fail_for_good(service, counts, misses, is_accepted):
    outcome = await last_outcome(
        service, events(piece("stop"), *counts, "[DONE]"), *[events(piece(), "[DONE]")] * misses
    )
    assert isinstance(outcome, ConnectionDropped) != is_accepted


async def test_cuts_between_whole_streams_never_add_up_to_a_changed_server(service):
    whole = events(piece("stop"), "[DONE]")
    cut = events(piece(), "[DONE]")
    earlier = [events(piece("stop"), COUNTS, "[DONE]"), *[cut] * 19, whole]
    assert isinstance(await last_outcome(service, *earlier, cut, cut), ConnectionDropped)


async def test_a_single_choice_may_have_several_indexes_and_go_on_after_its_finish_reason(service):
    reply = events(piece(index=0), piece("stop", index=1), piece(index=2), "[DONE]")
    assert (await last_outcome(service, reply, reply)).finish_reason == "stop"
