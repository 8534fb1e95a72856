"""Which arguments of a tool are shown, and which functions can be marked."""

import inspect
from dataclasses import dataclass, make_dataclass
from functools import wraps

import pytest

from wsaios.clients import durable, idempotency_key, step
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.agents.tool_arguments import captured_by, paths_in, plain_values, read_arguments


@dataclass
class Message:
    id: str


@dataclass
class GraphMessage(Message):
    response_metadata: None = None


def read(**arguments):
    return read_arguments(inspect.signature(lambda **_: None).bind(**arguments))


def graph_arguments(run_id):
    settings = {"customer": "ann", "checkpoint_id": run_id, "__pregel_task_id": run_id, "access_token": run_id}
    return {
        "order": "A1",
        "config": {"configurable": settings, "metadata": {"run": run_id}},
        "state": {"plan": "gold", "messages": [GraphMessage(run_id)]},
        "api_key": "secret",
        "connection": object(),
    }


@pytest.mark.parametrize("asked", [{"order": "A1"}, {"another_name": "A1"}, None])
def test_only_the_models_arguments_are_shown_and_a_runs_ids_and_tokens_do_not_count(asked):
    arguments = read(**graph_arguments("1"))
    later = read(**graph_arguments("2"))

    assert arguments.shown(asked) == {"order": "A1"}
    assert (arguments.objects["state"], arguments.run) == ({"plan": "gold"}, {"config": {"customer": "ann"}})
    assert (arguments.data, arguments.objects, arguments.run) == (later.data, later.objects, later.run)


def test_records_that_the_model_has_filled_in_are_shown_at_any_depth():
    assert read(lines={"acme": [Message("1")]}).shown(None) == {"lines": {"acme": [{"id": "1"}]}}


@pytest.mark.parametrize("value", [object(), {"configurable": {}}])
def test_an_argument_of_the_model_that_is_no_data_is_shown_and_compared_as_the_model_gave_it(value):
    arguments = read(target=value)
    asked = {"target": "as written"}

    assert arguments.shown(asked) == arguments.unread(asked) == asked


async def refund(order: str, amount: int = 5) -> str:
    """Refund an order."""


def test_a_marked_tool_keeps_what_frameworks_read():
    marked = step(approval=True)(refund)

    assert inspect.iscoroutinefunction(marked)
    assert inspect.signature(marked) == inspect.signature(refund)
    assert (marked.__name__, marked.__doc__) == ("refund", "Refund an order.")


def lines():
    yield "one"


@pytest.mark.parametrize(
    "misuse, message",
    [
        (lambda: step(Message("a framework's tool")), "put @step directly above the function"),
        (lambda: step(lines), "a generator has no result"),
        (lambda: step(timeout_s=5), "it needs approval=True"),
        (lambda: step(approval=True, timeout_s=-1), "timeout_s"),
        (lambda: step(approval="yes"), "must be True or False"),
        (step(approval=True)(lambda: None), "inside `with durable"),
        (idempotency_key, "inside a tool that is marked"),
        (lambda: durable("ticket 7").__enter__(), "must be the Context of a handler, not str"),
    ],
)
def test_misuse_is_refused(misuse, message):
    with pytest.raises(InvalidInput, match=message):
        misuse()


def test_plain_values_leave_out_objects_credentials_and_deep_values():
    values = plain_values({"ids": [1, object()], "api_key": "secret", "empty": {}, "a": {"b": {"c": 1, "d": {"e": 2}}}})

    assert values == {"ids": ["1"], "a": {"b": {"c": "1"}}}
    assert list(paths_in(values | {"unread": None})) == ["ids", "a.b.c"]


def test_captured_variables_are_found_behind_a_decorator_and_without_credentials():
    customer = "ann"
    api_key = "secret"

    class Shop:
        def refund(self):
            return customer, api_key

    shop = Shop()
    decorated = wraps(shop.refund)(lambda: None)

    assert captured_by(decorated) == {"self": shop, "customer": "ann"}


@pytest.mark.parametrize(
    "fields, is_context",
    [(["context", "store"], True), (["context", "_state"], True), (["context", "order"], False), (["store"], False)],
)
def test_a_programs_own_context_has_a_context_beside_a_store_or_private_state(fields, is_context):
    record = make_dataclass("Record", fields)(*(object() for _ in fields))
    arguments = read(record=record)

    assert list(arguments.run if is_context else arguments.objects) == ["record"]
