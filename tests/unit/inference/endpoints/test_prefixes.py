"""Which prompts count as read, and the bounds on time and memory."""

import pytest

from wsaios import ModelInput
from wsaios.inference.endpoints.prefixes import (
    BLOCK_CHARS,
    MAX_KEPT_BLOCKS,
    MAX_PROMPT_BLOCKS,
    ReadPrefixes,
    prefixes_of,
)


def prompt(*contents, **params):
    return prefixes_of(ModelInput([{"role": "user", "content": content} for content in contents], params))


def image(data):
    return [{"type": "image_url", "image_url": {"url": f"data:image/png;base64,{data * 3_000_000}"}}]


def unread(earlier, later):
    read = ReadPrefixes()
    read.add(earlier)
    return read.unread_chars(later)


def test_everything_after_the_first_difference_is_unread():
    assert unread(prompt("a", "b", "c"), prompt("a", "x", "c")) == 2
    assert unread(prompt("a"), prompt("a", tools=[{"function": {"name": "f"}}])) == 2


def test_a_cache_marker_that_moves_on_changes_nothing():
    marked = [{"type": "text", "text": "tea", "cache_control": {"type": "ephemeral"}}]
    assert unread(prompt(marked), prompt("tea", "milk")) == len("milk")


def test_claude_codes_attribution_changes_nothing():
    first, second = ([{"type": "text", "text": f"x-anthropic-billing-header: cch={turn};"}] for turn in (1, 2))
    assert unread(prompt(first, "tea"), prompt(second, "tea", "milk")) == len("milk")


def test_a_large_image_counts_but_does_not_hide_the_text_after_it():
    assert unread(prompt(image("A"), "tea"), prompt(image("A"), "milk")) == len("milk")
    assert unread(prompt(image("A")), prompt(image("B"))) > 0


@pytest.mark.parametrize("start", ["x" * BLOCK_CHARS, [{}], [[]], [""], [7]], ids=lambda start: repr(start)[:4])
def test_only_the_start_of_a_long_prompt_is_read(start):
    assert prompt(start * MAX_PROMPT_BLOCKS, "tea") == prompt(start * MAX_PROMPT_BLOCKS, "milk")


def test_the_least_recently_used_prompts_are_forgotten():
    read = ReadPrefixes()
    read.add(prompt("old"))
    for number in range(MAX_KEPT_BLOCKS // MAX_PROMPT_BLOCKS + 1):
        read.add(prompt("used"))
        read.add(prompt(str(number) * BLOCK_CHARS * MAX_PROMPT_BLOCKS))
    assert (read.unread_chars(prompt("old")), read.unread_chars(prompt("used"))) == (3, 0)
