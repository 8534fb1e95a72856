from datetime import UTC, datetime
from typing import Any, get_args

import msgspec
import pytest

from wsaios.bootstrap.settings import Settings
from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.reports.views import Transition
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.messages import Drop, FromClient, RequestFrame, answer_type, encode_request
from wsaios.scheduler.requests import (
    ActOn,
    AnsweredBy,
    AnyRequest,
    BatchFind,
    FollowNext,
    HistoryOf,
    Request,
    ResultOf,
    StatusOf,
    SubmitOne,
)

KINDS: tuple[type[Request[Any]], ...] = get_args(AnyRequest)


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_every_question_names_the_type_of_its_answer(kind: type[Request[Any]]) -> None:
    assert msgspec.msgpack.Decoder(answer_type(kind)).type == answer_type(kind)


def test_every_question_has_a_name_of_its_own() -> None:
    assert len({kind.__struct_config__.tag for kind in KINDS}) == len(KINDS)


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_every_request_declares_who_answers_it(kind: type[Request[Any]]) -> None:
    assert isinstance(kind.answered_by, AnsweredBy)
    assert not kind.writes or kind.answered_by in {AnsweredBy.LEADER, AnsweredBy.INTAKE}
    assert kind.deduplicated == ("again" in kind.__struct_fields__)


def test_the_dispatcher_has_a_handler_for_every_request() -> None:
    wiring = Wiring(
        "sqlite:///:memory:", Settings(), Handlers(), {}, check_params=None, describe=None, take_offer=lambda spec: spec
    )
    assert set(Dispatcher(wiring.service)._routes) == set(KINDS)  # noqa: SLF001  # the table is what is tested


def test_requests_survive_encoding() -> None:
    decoder = msgspec.msgpack.Decoder(FromClient)
    moment = datetime(2026, 1, 2, 3, 4, 5, 678901, UTC)
    for message in (
        RequestFrame(1, SubmitOne("h", b"{}", {"run_at": moment, "priority": 3}, "token")),
        RequestFrame(2, ActOn("cancel", Scope("lane", name="gpu"), "why")),
        RequestFrame(3, FollowNext(1, 100)),
        Drop(2),
    ):
        assert decoder.decode(msgspec.msgpack.encode(message)) == message


def test_replies_survive_encoding() -> None:
    batch = Batch(5, 1, "h", "default", 7, rows=3, ranges=[(1, 3)], ended={6: 3}, meta={"name": "x"})
    found = msgspec.msgpack.decode(msgspec.msgpack.encode(batch), type=answer_type(BatchFind))
    assert found == batch
    line = Transition("new", "ready", datetime(2026, 1, 2, tzinfo=UTC), 1, None)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode([line]), type=answer_type(HistoryOf)) == [line]


@pytest.mark.parametrize("number", [-1, 1 << 63])
def test_a_number_that_no_id_has_is_refused_on_the_way_in(number: int) -> None:
    body = msgspec.msgpack.encode([1, 1, ["status", number]])
    with pytest.raises(msgspec.ValidationError):
        msgspec.msgpack.decode(body, type=FromClient)


def test_only_a_replay_must_not_be_asked_twice() -> None:
    assert all(ask.may_resend() for ask in (StatusOf(1), ResultOf(1), ActOn("cancel", Scope("all"), "")))
    assert not ActOn("replay", Scope("all"), "").may_resend()


@pytest.mark.parametrize("wrapped", [False, True])
def test_what_a_scheduler_could_not_read_is_refused_by_name_before_it_is_sent(wrapped: bool) -> None:
    ask: Any = ActOn("cancel", Scope("all"), 404)  # type: ignore[arg-type]  # what is refused
    with pytest.raises(InvalidInput, match="reason: Expected `str`, got `int`"):
        encode_request(RequestFrame(1, ask) if wrapped else ask)
