"""LangChain's standard tests of a chat model, once for each route in ``OUTSIDE_ROUTES``.

This runs in the outside suite's own environment. The tests of images, PDFs and audio stay off: they download files.
"""

import json
import os

import pytest
from langchain_openai import ChatOpenAI
from langchain_tests.integration_tests import ChatModelIntegrationTests

TOKENS = int(os.environ.get("OUTSIDE_TOKENS", "48"))
ROUTES = json.loads(os.environ["OUTSIDE_ROUTES"])


class TestChat(ChatModelIntegrationTests):
    @pytest.fixture(autouse=True, params=ROUTES)
    def _route(self, request):
        self.route = ROUTES[request.param]

    @property
    def chat_model_class(self):
        return ChatOpenAI

    @property
    def chat_model_params(self):
        limit = "max_output_tokens" if self.route["use_responses_api"] else "max_tokens"
        # ChatOpenAI would send max_completion_tokens, which Ollama ignores.
        fixed = {"temperature": 0, "max_tokens": None, "extra_body": {limit: TOKENS}, "timeout": 300, "max_retries": 0}
        return self.route | fixed | {"stream_usage": True}

    @property
    def has_tool_calling(self):
        return os.environ["OUTSIDE_SERVER"] == "llama.cpp"  # Ollama refuses tools for this model

    @property
    def has_structured_output(self):
        return self.has_tool_calling

    @property
    def supports_json_mode(self):
        return True

    @property
    def model_override_value(self):
        return self.route["model"]
