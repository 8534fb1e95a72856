"""The ``[ledger]`` table."""

import pytest

from wsaios import Scheduler, Settings
from wsaios.kernel.errors import InputError, UnknownTask


async def echo(word: str) -> str:
    return word


@pytest.mark.parametrize("in_code, kept", [(None, False), (3600, True)])
async def test_the_files_retention_applies_unless_the_code_sets_one(tmp_path, in_code, kept):
    config, ledger = tmp_path / "wsaios.toml", str(tmp_path / "ledger.db")
    config.write_text("[ledger]\nretention_s = 0\n")
    scheduler = Scheduler(ledger, config=config, settings=Settings(retention_s=in_code))
    scheduler.add_handler("echo", echo)
    async with scheduler:
        task = await scheduler.submit("echo", {"word": "ha"})
        await task.result()
    # A scheduler prunes when it stops.
    async with Scheduler(ledger) as later:
        if kept:
            assert (await later.status(task.id)).state == "succeeded"
        else:
            with pytest.raises(UnknownTask):
                await later.status(task.id)


def test_a_negative_retention_is_refused(tmp_path):
    (tmp_path / "wsaios.toml").write_text("[ledger]\nretention_s = -1\n")
    with pytest.raises(InputError, match=r"ledger\.retention_s"):
        Scheduler("sqlite:///:memory:", config=tmp_path / "wsaios.toml")
