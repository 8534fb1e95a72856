"""The ``[lanes.NAME]`` tables, and the options of a worker."""

import re

import pytest

import wsaios
from wsaios.config.file import read_config
from wsaios.kernel.errors import CallerError, InputError, InvalidInput
from wsaios.sdk.lane_worker import WorkerOptions, WorkerProgram

REMOTE = '[lanes.far]\nengine = "celery"\nbroker = "redis://127.0.0.1:1/0"\n'


def written(folder, text):
    (folder / "wsaios.toml").write_text(text)
    return str(folder / "wsaios.toml")


@pytest.mark.parametrize(
    "text, message",
    [
        ('[lanes.far]\nengine = "celery"', "lanes.far.broker: must be an address such as redis://"),
        (REMOTE.replace(":1/", ":port/"), "lanes.far.broker: must be an address"),
        (REMOTE + 'balance = "random"', "lanes.far.balance: invalid enum value 'random'"),
        (REMOTE + "heartbeat = 1", "did you mean heartbeat_s?"),
        (REMOTE.replace("far", "default"), "a built-in lane cannot be remote"),
        (REMOTE + 'handlers = ["h"]\n[lanes.near]\nslots = 1\nhandlers = ["h"]', "'h' is already in lane 'far'"),
        ("[lanes.near]", "missing required field `slots`"),
    ],
)
def test_an_invalid_table_is_refused_with_the_path_of_its_key(tmp_path, text, message):
    with pytest.raises(InputError, match=re.escape(message)):
        read_config(written(tmp_path, text), tmp_path)


def test_a_secret_that_is_named_must_be_set(tmp_path):
    with pytest.raises(InvalidInput, match="NO_SUCH_SECRET is not set"):
        wsaios.Scheduler("sqlite:///:memory:", config=written(tmp_path, REMOTE + 'secret_env = "NO_SUCH_SECRET"'))


async def test_a_local_lane_runs_the_handlers_that_it_lists(tmp_path):
    config = written(tmp_path, '[lanes.far]\nslots = 1\nkind = "thread"\nhandlers = ["one"]')
    scheduler = wsaios.Scheduler("sqlite:///:memory:", config=config)
    scheduler.add_handler("one", lambda: 1)
    async with scheduler:
        task = await scheduler.submit("one")
        assert (await task.result(), (await task.status()).lane) == (1, "far")
        assert (await scheduler.workers()).items == []


@pytest.mark.parametrize(
    "options, message",
    [
        ({"lane": "near"}, "must be one of the remote lanes: far"),
        ({"handlers": []}, "pass at least one"),
        ({"handlers": ["bare"]}, "pass MODULE:FUNCTION"),
        ({"slots": 0}, "slots"),
        ({"weight": float("nan")}, "weight"),
        ({"resources": {"gpu": 0.5}}, "whole number"),
        ({"labels": {"a b": "c"}}, "label"),
    ],
)
def test_a_worker_refuses_an_invalid_option(tmp_path, options, message):
    with pytest.raises(CallerError, match=message):
        WorkerProgram(written(tmp_path, REMOTE), tmp_path, WorkerOptions(**{"handlers": ["json:dumps"]} | options))
