"""The table of request rules, the function that applies it, and the dates of shutdowns."""

from datetime import date
from typing import get_args

import pytest

from wsaios.inference.formats.model_rules import RULES, UNKNOWN, apply_rules, rules_of
from wsaios.inference.formats.shutdowns import SHUTDOWNS, shutdown_of, shutdown_warning

OFF = {"reasoning_effort": "none"}
TOOLS = {"tools": [{"type": "function", "function": {"name": "f"}}]}


@pytest.mark.parametrize(
    "model, asked, sent",
    [
        ("gpt-6-luna", {"max_tokens": 9, "n": 1}, {"max_completion_tokens": 9}),
        ("gpt-6-luna", {"max_tokens": 9, "max_completion_tokens": 5}, {"max_completion_tokens": 5}),
        ("gpt-6-luna", {"temperature": 0}, {"temperature": 0} | OFF),
        ("gpt-6-luna", {"logprobs": True}, {"logprobs": True} | OFF),
        ("gpt-6-luna", TOOLS, TOOLS | OFF),
        ("gpt-6-luna", {"temperature": 1, "logprobs": False, "tools": []}, None),
        ("gpt-6-luna", {"temperature": 0, "reasoning_effort": "low"}, None),
        ("gpt-6-luna", {"stop": ["."]}, None),
        ("gpt-6.2-sol", {"temperature": 0}, None),
        ("gpt-5.4-mini", {"temperature": 0, "max_tokens": 9}, {"temperature": 0, "max_completion_tokens": 9}),
        ("gpt-4o-mini", {"temperature": 0, "max_tokens": 9, "n": 1}, None),
        ("gemini-3.5-flash", {"temperature": 0, "max_tokens": 9}, None),
        ("gpt-oss-120b", {"temperature": 0, "max_tokens": 9}, None),
    ],
)
def test_request_gets_the_form_that_its_model_takes(model, asked, sent):
    before = dict(asked)
    assert apply_rules(asked, rules_of(model)) == (sent or before)
    assert asked == before


@pytest.mark.parametrize("name", ["openai/gpt-6-luna", "GPT-6-luna-2026-09-01", "ft:gpt-6-luna:acme::x1", "gpt-7-nova"])
def test_family_is_found_in_longer_and_newer_names(name):
    assert rules_of(name) == RULES["gpt-6-luna"]


@pytest.mark.parametrize("name", ["", "production", "o365-helper", "gpt-5.9", "Qwen/Qwen3-8B", "gpt-60b"])
def test_name_that_says_nothing_has_no_rules(name):
    assert rules_of(name) == UNKNOWN


@pytest.mark.parametrize(
    "model, today, warning",
    [
        ("gpt-4o-mini", "2026-10-15", None),
        ("gpt-4o-mini", "2026-10-16", "OpenAI will shut down gpt-4o-mini on 2027-01-14; its successor is gpt-6-luna"),
        ("o3-2025-04-16", "2028-01-01", "OpenAI shut down o3-2025-04-16 on 2026-12-11; its successor is gpt-6.1-sol"),
        ("gpt-5.4-mini", "2027-06-01", None),
    ],
)
def test_warning_starts_90_days_before_a_shutdown(model, today, warning):
    assert shutdown_warning(model, date.fromisoformat(today)) == warning


def test_each_cloud_has_its_own_dates():
    assert shutdown_of("gpt-4o-mini", "Azure").day == date(2027, 4, 14)
    assert shutdown_of("google/gemini-2.5-pro", "Vertex").day == date(2026, 10, 20)
    assert shutdown_of("claude-haiku-4-5@20251001", "Vertex").day == date(2027, 2, 28)
    assert shutdown_of("us.anthropic.claude-opus-4-5-20251101-v1:0", "Bedrock") is None


@pytest.mark.slow
def test_rules_agree_with_pydantic_ai_for_openai():
    from openai.types import ChatModel  # noqa: PLC0415  # slow to import
    from pydantic_ai.providers.openai import OpenAIProvider  # noqa: PLC0415  # slow to import

    for name in sorted(each for each in {*RULES, *get_args(ChatModel)} if each.startswith(("gpt-", "o"))):
        profile, rules = OpenAIProvider.model_profile(name), rules_of(name)
        assert (
            name,
            rules.reasons,
            rules.optional_reasoning,
            rules.breakpoints,
            "tools" in rules.without_reasoning,
        ) == (
            name,
            profile["thinking_enabled_by_default"],
            profile["openai_supports_reasoning_effort_none"],
            profile["openai_supports_prompt_cache_breakpoints"],
            profile["openai_chat_function_tools_require_reasoning_off"],
        )


@pytest.mark.slow
def test_rules_agree_with_pydantic_ai_for_gemini():
    from pydantic_ai.profiles.google import google_model_profile  # noqa: PLC0415  # slow to import

    for name in (each for each in RULES if each.startswith("gemini-")):
        assert (name, rules_of(name).reasons) == (name, google_model_profile(name)["thinking_enabled_by_default"])


@pytest.mark.slow
def test_shutdowns_agree_with_pydantic_ai():
    # Its public profiles for Claude and Gemini need those providers' packages.
    from pydantic_ai.providers import _model_deprecations as theirs  # noqa: PLC0415  # slow to import

    known = (
        theirs.OPENAI_MODEL_DEPRECATIONS | theirs.ANTHROPIC_MODEL_DEPRECATIONS | theirs.GEMINI_API_MODEL_DEPRECATIONS
    )
    coming = {
        name for name, each in known.items() if each.retirement_date and each.retirement_date >= date(2026, 11, 1)
    }
    not_listed = {name for name in coming if shutdown_of(name) is None}
    assert not_listed == {"gpt-4o-audio", "gpt-4o-mini-audio", "gpt-5.5-cyber-preview"}
    for name in coming - not_listed | (SHUTDOWNS.keys() & known.keys()):
        assert (name, *shutdown_of(name)[1:]) == (name, known[name].retirement_date, known[name].replacement)
