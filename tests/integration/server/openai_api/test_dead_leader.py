"""What becomes of the gateway requests that wait when their leader is killed."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.server.openai_api.batch_helpers import client_of
from tests.integration.server.openai_api.responses_provider import Provider
from tests.integration.server.openai_api.responses_requests import ENV
from tests.integration.server.service.helpers import all_pages, ok
from tests.polling import until
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import Served


def chat(server, text, **options):
    with client_of(server, max_retries=0) as client:
        return client.chat.completions.create(model="chat", messages=[{"role": "user", "content": text}], **options)


@pytest.mark.slow
@pytest.mark.regression
def test_only_the_chats_whose_callers_still_wait_are_sent_and_charged(tmp_path):
    with Provider() as provider, ThreadPoolExecutor(3) as pool:
        (tmp_path / "wsaios.toml").write_text(f'[models.chat]\nbase_url = "{provider.url}"\nrunning = 1\n')
        with Served(tmp_path, env=ENV) as leader, Served(tmp_path, env=ENV) as standby:
            ok(leader.http.post("/all/pause"))
            pool.submit(chat, leader, "lost")
            pool.submit(chat, leader, "lost", stream=True)
            until(lambda: len(all_pages(leader.http, "/tasks")) == 2)
            awaited = pool.submit(chat, standby, "awaited")
            until(lambda: len(all_pages(leader.http, "/tasks")) == 3)
            leader.kill()
            until(lambda: standby.http.post("/all/resume").is_success)

            assert awaited.result().choices[0].message.content == "awaited"
            assert len(provider.requests) == 1
            states = sorted(task["state"] for task in all_pages(standby.http, "/tasks"))
            assert states == ["cancelled", "cancelled", "succeeded"]
            (usage,) = ok(standby.http.get("/usage"))["items"]
            assert (usage["calls"], usage["input_tokens"]) == (1, 7)
        assert not has_crash(standby.output), standby.output
