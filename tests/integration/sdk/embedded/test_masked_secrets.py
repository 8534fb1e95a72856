"""A handler cannot take the asterisks of a masked secret for its value."""

import pytest
from pydantic import BaseModel, SecretBytes, SecretStr, field_serializer

from wsaios import Context, Scheduler, errors

HORSE = SecretStr("horse")


class Account(BaseModel):
    user: str = "ann"
    password: SecretStr | None = None
    keys: dict[str, SecretBytes] = {}
    codes: set[SecretStr] = set()


class Revealing(BaseModel):
    password: SecretStr
    pin: SecretStr

    @field_serializer("password")
    def _reveal(self, value):
        return value.get_secret_value()


@pytest.fixture
async def scheduler(tmp_path):
    async with Scheduler(f"sqlite:///{tmp_path}/work.db") as made:
        yield made


@pytest.mark.parametrize("is_row", [False, True])
@pytest.mark.parametrize(
    "fields, read",
    [
        ({"password": "horse"}, lambda account: account.password.get_secret_value()),
        ({"password": "horse"}, lambda account: account.password == SecretStr("horse")),
        ({"keys": {"ssh": b"horse"}}, lambda account: account.keys["ssh"].get_secret_value()),
        ({"codes": {"horse"}}, lambda account: account.codes.pop().get_secret_value()),
    ],
)
async def test_reading_a_masked_secret_fails_the_task_without_a_retry(scheduler, fields, read, is_row):
    @scheduler.handler(max_attempts=3)
    async def create(account: Account):
        return read(account)

    arguments = {"account": Account(**fields)}
    task = (
        (await scheduler.submit_many("create", [arguments]))[0]
        if is_row
        else await scheduler.submit("create", arguments)
    )
    with pytest.raises(errors.TaskFailed, match=rf"the secret account\.{next(iter(fields))} was masked"):
        await task.result(30)
    assert (await task.status()).attempt == 1


async def test_an_unread_secret_can_be_printed_and_passed_on(scheduler):
    @scheduler.handler()
    async def create(account: Account):
        return [repr(account.password), account.model_copy(deep=True)]

    shown, returned = await (await scheduler.enqueue(create, Account(password=HORSE))).result(30)
    assert (shown, returned["password"]) == ("SecretStr('**********')", "**********")


@pytest.mark.parametrize(
    "account, password",
    [({"password": "**********"}, "**********"), (Revealing(password=HORSE, pin="1234"), "horse")],
    ids=["sent_as_text", "revealed_by_a_serializer"],
)
async def test_a_secret_that_was_not_masked_can_be_read(scheduler, account, password):
    @scheduler.handler()
    async def create(account: Revealing | Account):
        return account.password.get_secret_value()

    assert await (await scheduler.submit("create", {"account": account})).result(30) == password


async def test_reading_the_masked_secret_of_an_event_fails_the_task_without_a_retry(scheduler):
    @scheduler.handler(max_attempts=3)
    async def create(context: Context):
        return (await context.wait_for("login", result_type=Account)).password.get_secret_value()

    task = await scheduler.submit("create")
    await task.signal("login", Account(password=HORSE))
    with pytest.raises(errors.TaskFailed, match=r"the secret login\.password was masked"):
        await task.result(30)
    assert (await task.status()).attempt == 1
