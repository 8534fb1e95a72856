"""During a deploy, a call goes to a worker whose models have its fields."""

import pytest
from pydantic import create_model

from wsaios.definitions.calls import TaskBuilder
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.invoke.schema import arguments_schema
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.field_matching import worse_versions
from wsaios.engines.remote.matching import Needs, matching
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.kernel.codec.hints import encode_hints
from wsaios.kernel.ports.engine import Attempt, Work
from wsaios.kernel.tasks.task import HandlerSpec

Old = create_model("Refund", order=(int, ...))
New = create_model("Refund", order=(int, ...), amount=(int, 100))
Credit = create_model("Credit", order=(int, ...), amount=(int, ...))
PARTIAL = New(order=1, amount=5)


def worker(name, annotation):
    def function(request: annotation): ...

    schema = arguments_schema(Handlers().add("h", function))
    return Capacity(name, Registration(1, {"h": Offer(HandlerSpec("h", ""), schema)}))


@pytest.mark.parametrize(
    "old, new, value, avoided",
    [
        (Old, New, PARTIAL, {"old"}),
        (Old, New, New(order=1), set()),
        (Old | None, New | None, {"order": 1, "amount": 5}, {"old"}),
        (Old, New, {"order": 1, "unknown to all": 5}, set()),
        (list[Credit | Old], list[Credit | New], [PARTIAL], {"old"}),
        (dict[str, Old], dict[str, New], {"a": New(order=1)}, set()),
        (
            create_model("Case", refund=(Old, ...)),
            create_model("Case", refund=(New, ...)),
            {"refund": PARTIAL},
            {"old"},
        ),
        (Old, Credit, Old(order=1), {"new"}),
    ],
)
def test_a_version_is_avoided_if_it_would_lose_or_miss_a_field(old, new, value, avoided):
    arguments = {"request": value}
    attempt = Attempt(1, 1, 1, 0, TaskBuilder(1000).encode(arguments, None), "", hints=encode_hints(arguments))
    assert worse_versions(Work("h", "", [attempt]), [worker("old", old), worker("new", new)]) == avoided


def test_an_avoided_worker_gets_the_call_only_if_no_other_is_alive():
    old = worker("old", Old)
    new = worker("new", New)
    needs = Needs(avoided=frozenset({"old"}))
    assert matching("h", needs, [old, new]) == ([new], "")
    assert matching("h", needs, [old]) == ([old], "")
