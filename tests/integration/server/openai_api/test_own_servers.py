"""The configurations of the how-to on serving one's own models, in front of a server that holds its calls."""

import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.server.openai_api.batch_helpers import chat, client_of, create
from tests.integration.server.openai_api.chat_requests import ENV, ask, tasks
from tests.integration.server.openai_api.online_provider import Provider
from tests.polling import until
from tests.servers.wsaios_serve import ROOT, Served

HOW_TO = (ROOT / "docs" / "how-to" / "serve-your-own-models.md").read_text(encoding="utf-8")
ONE_NAME, TWO_SERVERS, _, TWO_NAMES, WEIGHTS = re.findall(r"```toml\n(.*?)```", HOW_TO, re.DOTALL)


@pytest.mark.slow
@pytest.mark.parametrize(
    "config, tool, bulk_calls",
    [
        (ONE_NAME, {"model": "chat", "service_tier": "flex"}, [3, 0]),
        (TWO_NAMES, {"model": "tools"}, [3, 0]),
        (TWO_SERVERS + WEIGHTS, {"model": "chat", "service_tier": "flex"}, [3, 3]),
    ],
    ids=["one name", "two names", "two servers"],
)
def test_a_batch_and_a_tool_leave_a_slot_for_a_chat(tmp_path, config, tool, bulk_calls):
    with Provider() as first, Provider() as second, ThreadPoolExecutor() as threads:
        config = config.replace("http://gpu-2:8080/v1", second.url)
        (tmp_path / "wsaios.toml").write_text(re.sub(r"http://[\w.-]+:8080/v1", first.url, config))

        def held():
            return sorted((provider.prompts.count("hold on") for provider in (first, second)), reverse=True)

        with Served(tmp_path, env=ENV) as server, client_of(server, max_retries=0) as client:
            try:
                create(client, [chat(row, "hold on", model="chat") for row in range(8)])
                calls = [threads.submit(ask, client, "hold on", **tool) for _ in range(3)]
                until(lambda: len(tasks(server.http)) == 8 + 3 and sum(held()) >= sum(bulk_calls))
                assert ask(client, "hi", "chat").choices[0].message.content == "hi"
                assert held() == bulk_calls
            finally:
                first.signal("release", "on").set()
                second.signal("release", "on").set()
            assert [call.result().choices[0].message.content for call in calls] == ["hold on"] * 3
