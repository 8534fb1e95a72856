"""A scheduler's configuration changes while it runs."""

# ruff: noqa: SLF001  # no public call shows which settings a node has

import signal
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

import wsaios
from tests.integration.sdk.reload.helpers import (
    LEDGER,
    answer,
    becomes,
    command,
    limit,
    limits,
    model,
    sources_of_versions,
    versions,
    write,
)
from tests.polling import eventually
from tests.servers.wsaios_serve import Served
from wsaios.kernel.policy import Deadline, Ordering
from wsaios.sdk.reload import sources

RULE = '[[rules]]\nname = "{}"\nwhen = "{}"\nthen.forbid = "deploy"\n'


@asynccontextmanager
async def watching(ledger=LEDGER, **options):
    scheduler = wsaios.Scheduler(ledger, grace_s=0, **options)
    await scheduler.watch_config()
    async with scheduler:
        yield scheduler


def logged(capfd, text):
    seen = []
    return eventually(lambda: seen.append(capfd.readouterr().err) or text in "".join(seen))


async def test_limits_policy_and_rules_follow_the_file_and_a_limit_set_by_hand_stays():
    write(limit(1) + limit(2, "key:gone"))
    async with watching() as scheduler:
        await scheduler.limit(wsaios.Limit("key:hand", {"tasks": 7}))
        assert await limits(scheduler) == {"key:db": 1, "key:gone": 2, "key:hand": 7}
        policy = '[policy]\nname = "deadline"\nset.horizon_s = 60\nweights.acme = 2\n'
        write(limit(3) + policy + RULE.format("careful", "true") + "[access.quotas.acme]\nrunning = 4\n")
        await becomes(scheduler.order_by, Ordering(Deadline(60), wsaios.FairShare({"acme": 2})))
        assert await limits(scheduler) == {"key:db": 3, "key:hand": 7, "tenant:acme": 4}
        assert scheduler.rules.names() == ["careful"]
        await scheduler.limit(wsaios.Limit("key:db", {"tasks": 9}))
        write(limit(3))
        await becomes(scheduler.order_by, Ordering())
        assert await limits(scheduler) == {"key:db": 9, "key:hand": 7}
        assert scheduler.rules.names() == []


async def test_what_is_removed_while_no_scheduler_runs_goes_at_the_next_start():
    write(limit(1) + limit(2, "key:gone") + '[policy]\nname = "fcfs"\n')
    async with wsaios.Scheduler(LEDGER):
        write(limit(1))
    async with wsaios.Scheduler(LEDGER) as scheduler:
        assert (await limits(scheduler), await scheduler.order_by()) == ({"key:db": 1}, Ordering())
    Path("wsaios.toml").unlink()
    async with wsaios.Scheduler(LEDGER) as scheduler:
        assert await limits(scheduler) == {"key:db": 1}


@pytest.mark.parametrize(
    "bad, path",
    [
        (limit(-1, "key:x"), 'limits."key:x".running'),
        (limit(1, "lane:none"), 'limits."lane:none": there is no lane'),
        (model("b", "coded"), "models.coded: a model of this name"),
        (model("b", "other") + 'schema = "none.json"\n', "models.other.schema"),
        (RULE.format("bad", "1 +"), "rules: rule 'bad'"),
        ("[limits", "not valid TOML"),
    ],
)
async def test_an_invalid_change_is_rejected_whole(capfd, bad, path):
    write(limit(1) + model("a"))
    async with watching() as scheduler:
        scheduler.add_model("coded")
        write(limit(2) + model("b") + RULE.format("new", "true") + bad)
        await logged(capfd, path)
        assert (await limits(scheduler), await answer(scheduler), scheduler.rules.names()) == ({"key:db": 1}, "a", [])
        write(limit(3) + model("a"))
        await becomes(partial(limits, scheduler), {"key:db": 3})


async def test_a_file_is_optional_and_can_be_added_later(capfd):
    async with watching() as scheduler:
        write(limit(1))
        await becomes(partial(limits, scheduler), {"key:db": 1})
    assert "was not loaded" not in capfd.readouterr().err


async def test_a_file_that_is_being_written_is_not_used(monkeypatch, capfd):
    monkeypatch.setattr(sources, "SETTLE_REMOVAL_S", 3600.0)
    write(limit(1) + limit(2, "key:last"))
    async with watching() as scheduler:
        write("")
        await logged(capfd, "it is empty")
        Path("wsaios.toml").unlink()
        await logged(capfd, "cannot be read")
        write(limit(5))
        await eventually(lambda: scheduler._config.follower.file._text == limit(5))
        write(limit(5) + limit(6, "key:last"))
        await becomes(sources_of_versions, ["file", "file"])
        assert await limits(scheduler) == {"key:db": 5, "key:last": 6}
    assert [len(each["document"]["limits"]) for each in await versions()] == [2, 2]


async def test_calls_on_a_replaced_or_removed_model_finish_before_it_is_unloaded():
    write(model("a"))
    async with watching() as scheduler:
        held = [await scheduler.submit("model/chat", {"prompt": "hold"})]
        await eventually(Path("a.called").exists)
        write(model("b") + "running = 2\n")
        await eventually(lambda: scheduler._registry.models.served["chat"].running == 2)
        held.append(await scheduler.submit("model/chat", {"prompt": "hold"}))
        waiting = await scheduler.submit("model/chat", {"prompt": "hi"})
        await eventually(Path("b.called").exists)
        write(limit(1))
        await becomes(partial(limits, scheduler), {"key:db": 1})
        Path("release").touch()
        assert [await each.result(timeout_s=60) for each in held] == ["a", "b"]
        await eventually(lambda: Path("a.unloaded").exists() and Path("b.unloaded").exists())
        write(model("c"))
        assert await waiting.result(timeout_s=60) == "c"


async def test_an_applied_version_outlives_a_restart_until_the_file_is_edited(capfd):
    write(limit(1) + model("a"))
    write(limit(2, "key:new") + model("b") + "[lanes.gpu]\nslots = 1\n", "next.toml")
    async with watching() as scheduler:
        assert '- limits."key:db".running = 1' in (await command("config", "diff", "next.toml")).stdout
        applied = await command("config", "apply", "next.toml", "--note", "why")
        assert "v2 is in force\nnot in force until a restart with them in the file: lanes.gpu.slots" in applied.stdout
        assert (await limits(scheduler), await answer(scheduler)) == ({"key:new": 2}, "b")
        assert "v2 is still in force" in (await command("config", "apply", "next.toml")).stdout
        write(limit(1) + model("a") + "[model_pool]\nmemory_mib = 5\n")
        await logged(capfd, "model_pool.memory_mib")
    for start in (watching, partial(wsaios.Scheduler, LEDGER)):
        async with start() as scheduler:
            assert await limits(scheduler) == {"key:new": 2}
            assert scheduler._registry.models.served["chat"].config.options == {"tag": "b"}
    write(limit(3))
    async with watching() as scheduler:
        assert await limits(scheduler) == {"key:db": 3}
        assert (await command("config", "rollback", "v1")).exit_code == 0
        assert await limits(scheduler) == {"key:db": 1}
    assert [(each["number"], each["source"], each["note"]) for each in await versions()] == [
        (4, "command", "rollback to v1"),
        (3, "file", ""),
        (2, "command", "why"),
        (1, "file", ""),
    ]
    assert "not served by a running scheduler" in (await command("config", "rollback")).output
    assert "there is no version 'v9'" in (await command("config", "diff", "v1", "v9")).output


async def test_secrets_come_from_the_own_file_and_are_never_stored_or_shown():
    write(model("a") + 'options.token = "hunter2"\n')
    write(model("b") + 'options.token = "hunter3"\n', "next.toml")
    write(model("b") + 'options.db = "postgresql://me:hunter4@127.0.0.1/x"\n', "new-secret.toml")
    async with watching() as scheduler:
        commands = ["diff new-secret.toml", "apply next.toml", "apply new-secret.toml", "versions --json"]
        shown = [(await command("config", *each.split())).output for each in commands]
        assert scheduler._registry.models.served["chat"].config.options == {"tag": "b", "token": "hunter2"}
    assert "models.chat.options.db: it holds a secret" in shown[2]
    assert "hunter" not in "".join(shown)
    assert not any(b"hunter" in path.read_bytes() for path in Path().glob("work.db*") if path.is_file())


async def test_a_standby_follows_an_applied_version_and_keeps_it_when_it_takes_over(url):
    write(limit(1) + model("a"))
    write(limit(2) + model("b"), "next.toml")
    async with watching(url) as leader, watching(url, standby=True) as standby:
        await command("config", "apply", "next.toml", "--ledger", url)
        await eventually(lambda: standby._registry.models.served["chat"].config.options == {"tag": "b"})
        await leader.stop()
        await eventually(lambda: not standby.on_standby)
        assert (await limits(standby), await answer(standby)) == ({"key:db": 2}, "b")
    assert len(await versions("--ledger", url)) == 2


@pytest.mark.slow
async def test_a_service_reloads_at_sighup_and_never_applies_over_http(tmp_path):
    write(model("a"))
    with Served(tmp_path) as served:
        acme = served.client(served.new_key("acme", "admin"))
        task = {"handler": "model/chat", "arguments": {"prompt": "hi"}, "priority": 50}
        assert acme.post("/tasks", json=task).is_success
        write(model("b") + "online_reserved = 1\n")
        await eventually(lambda: "models.chat.online_reserved" in served.output)
        write(model("b") + "[access.quotas.acme]\nmax_priority = 0\n[lanes.gpu]\nslots = 1\n")
        await eventually(lambda: "some changes need a restart" in served.output)
        assert acme.post("/tasks", json=task).status_code == 403
        write("")
        served.process.send_signal(signal.SIGHUP)
        await eventually(lambda: len(served.http.get("/config/versions").json()["items"]) == 3)
        assert served.http.post("/tasks", json=task).is_client_error
        assert acme.get("/config/versions").status_code == 403
        with (
            wsaios.Client(served.url, api_key=served.new_key("default", "admin")) as client,
            pytest.raises(wsaios.errors.Forbidden, match="not available over the network"),
        ):
            client._send(wsaios.scheduler.requests.ApplyConfig(b"{}", "", ""))


async def test_apply_says_that_it_does_not_change_a_secret():
    write(model("a") + 'options.token = "old"\n')
    write(model("a") + 'options.token = "new"\n', "next.toml")
    write(limit(1), "plain.toml")
    async with watching():
        assert "secrets were not sent" in (await command("config", "apply", "next.toml")).stderr
        assert "secrets" not in (await command("config", "apply", "plain.toml")).stderr
