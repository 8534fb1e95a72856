"""Credentials among a model's parameters are recognized, and ordinary parameters are not."""

import json

import pytest

from wsaios.definitions.credentials import HIDDEN, misplaced, shown_arguments, without_credentials

KEY = "sk-0123456789abcdefghij"


@pytest.mark.parametrize(
    "params",
    [
        {"api_key": KEY},
        {"apiKey": KEY},
        {"aws_secret_access_key": KEY},
        {"azure_ad_token": KEY},
        {"token": KEY},
        {"openai_key": KEY},
        {"metadata": {"Gateway-Auth": f"Bearer {KEY}"}},
        {"extra_headers": {"Authorization": f"Bearer {KEY}"}},
        {"data_sources": [{"authentication": {"key": KEY}}]},
        {"proxy": f"http://ann:{KEY}@127.0.0.1:3128"},
    ],
)
def test_a_credential_is_hidden_and_gets_one_warning_that_does_not_quote_it(params):
    (warning,) = misplaced(params | {"seed": 1})
    shown = json.dumps(without_credentials(params))
    assert KEY not in shown + warning
    assert HIDDEN in shown
    for name in ("params", "body"):
        assert json.loads(shown_arguments(json.dumps({name: params}).encode())) == {name: json.loads(shown)}


def test_ordinary_parameters_stay_as_they_are():
    schema = {"properties": {"password": {"type": "string"}}, "examples": [{"password": "open sesame"}]}
    params = {"max_tokens": 5, "prompt_cache_key": KEY, "eos_token": "</s>", "response_format": schema}
    params |= {"filters": {"key": "region"}, "stop": ["api_key"], "logit_bias": {"1": 2}}
    assert (without_credentials(params), list(misplaced(params))) == (params, [])
