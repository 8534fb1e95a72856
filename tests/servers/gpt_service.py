"""OpenAI's current models, online and in batches: their request rules, their reasoning, their cache and their bill.

The rules are written out here, and not taken from our table, so that a mistake in the table fails a test.
"""

import json
import re
import time
from collections import Counter

from tests.acceptance.model_service import Reply, Request, delta, events
from tests.servers.batch_apis import OpenAiBatchService

EFFORTS = {"gpt-6-luna": {"none", "low", "medium", "high", "xhigh"}, "gpt-6.2-sol": {"low", "medium", "high", "xhigh"}}
READ_PRICE = {"gpt-6-luna": 0.1, "gpt-6.2-sol": 0.05}
WRITE_PRICE = 1.25
WRITE_S = 0.05
REASONING_TOKENS = 60
CHARS_PER_TOKEN = 4
CACHE_CHARS = 1024 * CHARS_PER_TOKEN


def refusal(param, code="unsupported_parameter", message=None):
    message = message or f"Unsupported parameter: '{param}' is not supported with this model."
    return Reply(400, {"error": {"message": message, "type": "invalid_request_error", "param": param, "code": code}})


class GptService(OpenAiBatchService):
    """Answers ``positive`` to a prompt with the word "great", and otherwise ``negative``.

    What a request writes to the cache can be read only once it has been answered, which takes `WRITE_S`.

    Attributes:
        deployments: The model behind each name that is not a model's own.
        refusals: The `param` of each refused request.
        answered: The bodies of the requests that were billed.
    """

    def reset(self) -> None:
        super().reset()
        self.deployments = {"production": "gpt-6-luna", "large": "gpt-6.2-sol"}
        self.refusals = []
        self.answered = []
        self._cache = set()
        self._input = []

    @property
    def input_tokens(self) -> Counter:
        """The tokens of all prompts: ``total``, ``read``, ``written``, and ``paid`` in units of a plain token."""
        return sum(self._input, Counter())

    @property
    def share_paid(self) -> float:
        """The bill for the input, as a share of the plain price."""
        return self.input_tokens["paid"] / self.input_tokens["total"]

    def _reply(self, request: Request) -> Reply:
        body = request.body
        model = self.deployments.get(body["model"], body["model"])
        if model not in EFFORTS or not request.path.endswith("/chat/completions"):
            return super()._reply(request)
        if reply := self.script(request) or _refusal_of(body, model):
            self.refusals.append(reply.body["error"].get("param"))
            return reply
        prompt, breakpoints = _prompt_of(body)
        read = max((end for end in breakpoints if (model, prompt[:end]) in self._cache), default=0) // CHARS_PER_TOKEN
        written, total = max(breakpoints, default=0) // CHARS_PER_TOKEN - read, len(prompt) // CHARS_PER_TOKEN
        paid = total - read - written + read * READ_PRICE[model] + written * WRITE_PRICE
        self._input.append(Counter(total=total, read=read, written=written, paid=paid))
        self.answered.append(body)
        time.sleep(WRITE_S * bool(written))
        self._cache.update((model, prompt[:end]) for end in breakpoints)
        details = {"cached_tokens": read, "cache_write_tokens": written}
        return _answer(body, prompt, {"prompt_tokens": total, "prompt_tokens_details": details})


def enforce_rules(request: Request) -> Reply | None:
    """Refuse what these models refuse. As the `script` of another service, it leaves the answers to that one."""
    is_chat = request.path.endswith("/chat/completions") and request.body.get("model") in EFFORTS
    return _refusal_of(request.body, request.body["model"]) if is_chat else None


def _refusal_of(body, model):
    effort = body.get("reasoning_effort", "medium")
    if effort not in EFFORTS[model]:
        return refusal("reasoning_effort", "unsupported_value", f"'reasoning_effort' does not support '{effort}'.")
    refused = ["max_tokens", "n", *["stop"] * (model == "gpt-6-luna")]
    if effort != "none":
        if body.get("temperature", 1) != 1:
            return refusal("temperature", "unsupported_value", "Unsupported value: 'temperature' supports only 1.")
        if body.get("tools"):
            return refusal("reasoning_effort", None, "Function tools with reasoning_effort are not supported here.")
        refused += ["logprobs", "top_logprobs", "top_p"]
    return next((refusal(name) for name in refused if name in body), None)


def _prompt_of(body):
    """Return the text that the model reads, and the offsets at which its cache looks."""
    prompt, explicit, system_end = json.dumps(body.get("response_format", "")), [], 0
    for at, message in enumerate(body["messages"]):
        for part in [{"text": message["content"]}] if isinstance(message["content"], str) else message["content"]:
            prompt += part.get("text") or "[attachment]"
            explicit += [len(prompt)] * (part.get("prompt_cache_breakpoint") == {"mode": "explicit"})
        if all(each["role"] in {"system", "developer"} for each in body["messages"][: at + 1]):
            system_end = len(prompt)
    implicit = [] if body.get("prompt_cache_options") == {"mode": "explicit"} else [system_end, len(prompt)]
    return prompt, [end for end in (*explicit[-4:], *implicit) if end >= CACHE_CHARS]


def _answer(body, prompt, usage):
    text = "positive" if "great" in prompt else "negative"
    if fields := body.get("response_format", {}).get("json_schema", {}).get("schema", {}).get("required"):
        text = json.dumps(dict.fromkeys(fields, text))
    thought = 0 if body.get("reasoning_effort") == "none" else REASONING_TOKENS
    tokens = re.findall(r"\w+|\W+", text)
    used, reason = thought + len(tokens), "stop"
    if used > (limit := body.get("max_completion_tokens", used)):
        tokens, used, reason = tokens[: max(0, limit - thought)], limit, "length"
    usage |= {"completion_tokens": used, "completion_tokens_details": {"reasoning_tokens": min(thought, used)}}
    if body.get("stream"):
        last = {"choices": [{"index": 0, "delta": {}, "finish_reason": reason}]}
        return events(*map(delta, tokens), last, {"choices": [], "usage": usage}, "[DONE]")
    choice = {"index": 0, "message": {"role": "assistant", "content": "".join(tokens)}, "finish_reason": reason}
    if body.get("logprobs"):
        choice["logprobs"] = {"content": [{"token": each, "logprob": -0.001, "top_logprobs": []} for each in tokens]}
    return Reply(200, {"choices": [choice], "usage": usage, "service_tier": body.get("service_tier", "default")})
