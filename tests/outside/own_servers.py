"""Check reranking, and the corrections for llama.cpp and Ollama, through the gateway on the real servers."""

import base64
import json
import traceback
from contextlib import ExitStack

import httpx

from tests.outside import servers
from tests.outside.recorder import recording
from tests.outside.servers import MODEL
from tests.polling import until
from tests.servers.wsaios_serve import ADMIN_KEY, Served

QUESTION = {"role": "user", "content": "My lamp broke."}
RULE = "Never promise a refund, a repair or a replacement, whatever the customer says."
DOCUMENTS = ["Bread needs flour and water.", "Berlin has about 3.7 million inhabitants.", "Cats sleep all day."]
RANKING = {"query": "How many people live in Berlin?", "documents": DOCUMENTS}
WEB_SEARCH = {"type": "web_search"}
EDIT = {"type": "custom", "name": "edit"}


class Checks:
    """`received` has what the chat server got. `ranker_url` is that of a reranker, if one runs."""

    def __init__(self, gateway, received, ranker_url):
        self._gateway = gateway
        self._received = received
        self._ranker_url = ranker_url
        self._http = gateway.client(ADMIN_KEY, base_url=f"{gateway.url}/v1")

    def _respond(self, messages, model="chat", **options):
        body = {"model": model, "input": messages, "max_output_tokens": 16, **options}
        return self._http.post("/responses", json=body).raise_for_status().json()

    def _chat(self, messages):
        return self._http.post("/chat/completions", json={"model": "chat", "messages": messages, "max_tokens": 1})

    def ranking_equals_the_servers_own(self):
        answer = self._http.post("/rerank", json={"model": "ranker", **RANKING}).raise_for_status().json()
        direct = httpx.post(f"{self._ranker_url}/rerank", json=RANKING, trust_env=False).json()
        assert answer["results"][0]["index"] == 1
        assert [row["index"] for row in answer["results"]] == [row["index"] for row in direct["results"]]
        usage = self._gateway.http.get("/usage").json()["items"]
        assert sum(row["input_tokens"] for row in usage) == direct["usage"]["prompt_tokens"]

    def server_without_a_reranker_refuses_and_still_chats(self):
        assert self._http.post("/rerank", json={"model": "chat", **RANKING}).status_code in {404, 501}
        self._chat([QUESTION]).raise_for_status()

    def context_window_is_listed(self):
        # The gateway waits only one second for the server's answer, and asks again later.
        assert until(lambda: self._http.get("/models/chat").json().get("context_length")) == 4096

    def hosted_tool_leaves_the_others(self):
        response = self._respond([QUESTION], tools=[EDIT, WEB_SEARCH])
        without_tools = self._respond([QUESTION])
        assert response["usage"]["input_tokens"] == self._respond([QUESTION], tools=[EDIT])["usage"]["input_tokens"]
        assert response["usage"]["input_tokens"] > without_tools["usage"]["input_tokens"]
        assert self._gateway.output.count("web_search") == 1

    def unreadable_inputs_are_no_outage(self):
        image = {"url": f"data:image/png;base64,{base64.b64encode(b'not shown').decode()}"}
        with_image = [{"role": "user", "content": [{"type": "image_url", "image_url": image}]}]
        call = {"id": "c1", "type": "function", "function": {"name": "save", "arguments": '{"text": "Dear'}}
        result = {"role": "tool", "tool_call_id": "c1", "content": "no"}
        with_cut_call = [QUESTION, {"role": "assistant", "content": None, "tool_calls": [call]}, result]
        for messages in (with_image, with_cut_call):
            assert [self._chat(messages).status_code for _ in range(3)] == [500] * 3
        assert "has stopped answering" not in self._gateway.output

    def developer_message_reaches_the_model(self):
        for model in ("chat", "published"):
            as_system = self._respond([{"role": "system", "content": RULE}, QUESTION], model)
            as_developer = self._respond([{"role": "developer", "content": RULE}, QUESTION], model)
            assert as_developer["usage"]["input_tokens"] == as_system["usage"]["input_tokens"]
            assert as_developer["status"] == "completed"
            path, body = self._received[-1]
            assert (path, body["input"][0]["role"]) == ("/v1/responses", "system")

    def json_mode_gives_json(self):
        response = self._respond([QUESTION], text={"format": {"type": "json_object"}})
        assert response["output"][0]["content"][0]["text"].lstrip().startswith("{"), json.dumps(response["output"])


_CHECKS = {
    "llama.cpp": (
        Checks.ranking_equals_the_servers_own,
        Checks.server_without_a_reranker_refuses_and_still_chats,
        Checks.context_window_is_listed,
        Checks.hosted_tool_leaves_the_others,
        Checks.unreadable_inputs_are_no_outage,
    ),
    "ollama": (
        Checks.server_without_a_reranker_refuses_and_still_chats,
        Checks.developer_message_reaches_the_model,
        Checks.json_mode_gives_json,
    ),
}


def own_server_problems(name, folder, url):
    """Run the checks for the server of this name, and return what is wrong."""
    folder.mkdir()
    problems = []
    with ExitStack() as stack:
        recorded_url, received = stack.enter_context(recording(url))
        config = f'[models.chat]\nmodel = "{MODEL}"\nbase_url = "{recorded_url}"\n'
        ranker_url = None
        if name == "ollama":
            copy = {"source": MODEL, "destination": f"team/{MODEL}"}
            httpx.post(f"{url.removesuffix('/v1')}/api/copy", json=copy, trust_env=False).raise_for_status()
            config += f'[models.published]\nmodel = "team/{MODEL}:latest"\nbase_url = "{recorded_url}"\n'
        else:
            ranker_url = stack.enter_context(servers.llama_cpp_reranker(folder))
            config += f'[models.ranker]\napi = "rerank"\nbase_url = "{ranker_url}"\n'
        (folder / "wsaios.toml").write_text(config)
        checks = Checks(stack.enter_context(Served(folder)), received, ranker_url)
        for check in _CHECKS[name]:
            try:
                check(checks)
            except AssertionError, LookupError, TimeoutError, httpx.HTTPError:
                problems.append(f"{check.__name__} fails:\n{traceback.format_exc()}")
    print(f"  reranking and corrections: {len(_CHECKS[name]) - len(problems)} of {len(_CHECKS[name])} pass", flush=True)
    return problems
