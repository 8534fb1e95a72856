"""What a stream is charged when a failover has hidden another endpoint's error from its caller."""

from functools import partial

from tests.acceptance.model_service import events
from tests.integration.inference.models.backend import loaded
from tests.integration.inference.models.foreign_turns import (
    REFUSALS,
    RESPONSE,
    WITHOUT_HISTORY,
    in_order,
    next_turn,
)
from wsaios.inference.serving.meter import Meter


async def charges_of_stream(service, spare, response):
    completed = response | {"usage": {"input_tokens": 5, "output_tokens": 2}}
    service.script = lambda _: REFUSALS[0]
    spare.script = lambda _: events(
        {"type": "response.created", "response": response},
        {"type": "response.output_text.delta", "delta": "Who?"},
        {"type": "response.completed", "response": completed},
    )
    charges = []
    meter = Meter(lambda _row, charge: charges.append(charge), "model/m", None, remote=True)
    async with loaded(endpoints=in_order(service.url, spare.url)) as model:

        async def relay(inputs):
            return [await model.relay(given, partial(meter.streamed, given.row)) for given in inputs]

        await meter.call(relay, [next_turn()])
    return charges


async def test_a_stream_that_ignores_the_turn_is_charged(service, spare):
    (charge,) = await charges_of_stream(service, spare, WITHOUT_HISTORY)
    assert charge.input_tokens > 0


async def test_a_refusal_is_not_charged_for_the_chunks_of_the_next_endpoint(service, spare):
    (charge,) = await charges_of_stream(service, spare, RESPONSE)
    assert (charge.input_tokens, charge.output_tokens, charge.estimated) == (5, 2, False)
