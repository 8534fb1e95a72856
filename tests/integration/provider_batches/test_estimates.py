"""The service's estimates take the model's settings into account."""

from types import SimpleNamespace

from wsaios import Scheduler
from wsaios.server.rest.routes.batch_estimates import _estimate


def test_token_limit_of_the_model_applies_unless_a_row_has_its_own(openai):
    scheduler = Scheduler("sqlite:///work.db")
    scheduler.add_model("short", backend="openai", params={"max_completion_tokens": 5})
    call = SimpleNamespace(guard=SimpleNamespace(specs=scheduler._registry.specs, offers=lambda _: True))  # noqa: SLF001
    rows = [{"prompt": "one"}, {"prompt": "two", "params": {"max_tokens": 20}}]
    assert _estimate(call, "model/short", rows, {}).max_output_tokens == 25
