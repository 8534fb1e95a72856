"""A model of pydantic keeps its unset fields as a step's result and as an event's data, or the log names the field."""

from datetime import date

import pytest
from pydantic import BaseModel, ConfigDict, Field, field_validator

from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from wsaios import AsyncClient, Context, Scheduler
from wsaios.engines.invoke.warned import WARNED


class Address(BaseModel):
    model_config = ConfigDict(frozen=True)
    street: str | None = None
    city: str | None = Field(default=None, alias="homeCity")


class Update(BaseModel):
    name: str | None = None
    since: date = date(2020, 1, 1)
    addresses: list[Address] = []


class Rename(BaseModel):
    name: str | None = None


class InSet(BaseModel):
    addresses: frozenset[Address]


class Sorted(BaseModel):
    addresses: list[Address]

    @field_validator("addresses")
    @classmethod
    def by_street(cls, addresses):
        return sorted(addresses, key=lambda address: address.street)


@pytest.fixture(autouse=True)
def no_earlier_warnings():
    WARNED.clear()


def described(value):
    if isinstance(value, dict):
        return {key: described(item) for key, item in value.items()}
    if isinstance(value, list):
        return [described(item) for item in value]
    return type(value), value, value.model_dump(exclude_unset=True)


async def received(scheduler, way, value, kind):
    """Return what a function gets for a value, at the first start that has it and at the next."""
    seen = []

    def produce() -> kind:
        return value

    @scheduler.handler()
    async def receive(context: Context):
        got = context.step("produce", produce) if way == "step" else context.wait_for("update", result_type=kind)
        seen.append(await got)
        await context.wait_for("go")

    await scheduler.pause("all")
    task = await scheduler.submit("receive")
    if way == "event":
        await task.signal("update", value)
    await scheduler.resume("all")
    await suspended(task)
    await task.signal("go")
    await task.result(LIMIT_S)
    [stored, _] = await task.steps()
    return seen, stored.result


@pytest.mark.parametrize("way", ["step", "event"])
@pytest.mark.parametrize(
    "value, kind",
    [
        (Update(name=None, addresses=[Address(street="Main"), Address(homeCity="Oslo")]), Update | None),
        ({"shops": [Update(name="Mart"), Update()]}, dict[str, list[Update]]),
        (Rename(), Update | Rename),
    ],
)
async def test_a_model_keeps_its_unset_fields_at_every_start(scheduler, caplog, way, value, kind):
    seen, _ = await received(scheduler, way, value, kind)
    assert [described(got) for got in seen] == [described(value)] * 2
    assert "unset field" not in caplog.text


@pytest.mark.parametrize("way", ["step", "event"])
async def test_the_stored_json_still_has_every_field(scheduler, way):
    _, stored = await received(scheduler, way, Update(name="Mart"), Update)
    assert stored == {"name": "Mart", "since": "2020-01-01", "addresses": []}


@pytest.mark.parametrize(
    "way, value",
    [
        ("step", InSet(addresses={Address(street="Main")})),
        ("event", InSet(addresses={Address(street="Main")})),
        ("event", Sorted.model_construct(addresses=[Address(street="Main"), Address(street="High")])),
    ],
)
async def test_a_field_that_cannot_stay_unset_is_logged_once(scheduler, caplog, way, value):
    await received(scheduler, way, value, type(value))
    assert caplog.text.count("the unset field addresses[...].homeCity counts as set") == 1
    assert "Main" not in caplog.text


async def test_an_event_from_a_client_keeps_its_unset_fields_and_its_key_depends_only_on_the_json(url):
    async with Scheduler(url) as scheduler, AsyncClient(url) as client:

        @scheduler.handler()
        async def receive(context: Context):
            return (await context.wait_for("update", result_type=Rename)).model_dump(exclude_unset=True)

        task = await scheduler.submit("receive")
        await client.signal_task(task.id, "update", Rename(), idempotency_key="once")
        assert await task.result(LIMIT_S) == {}
        assert (await client.signal_task(task.id, "update", {"name": None}, idempotency_key="once")).repeated
