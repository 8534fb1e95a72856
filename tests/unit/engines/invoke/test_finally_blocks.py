"""A ``finally`` block is recognised from the running code. None of these functions has a source file."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext
from contextvars import copy_context

import pytest

from wsaios.engines.invoke.durable.stopping.finally_blocks import is_in_finally, remember_callers
from wsaios.engines.invoke.unawaited import call_plain

# Each body calls `inside` within a ``finally`` block, and `outside` elsewhere.
BODIES = {
    "plain": """
    outside()
    try:
        outside()
    except KeyError:
        outside()
    else:
        outside()
    finally:
        inside()
        inside()
    outside()
    """,
    "return and break": """
    for _ in range(2):
        try:
            break
        finally:
            inside()
    try:
        return outside()
    finally:
        inside()
    """,
    "blocks within finally": """
    try:
        outside()
    finally:
        try:
            inside()
        except KeyError as error:
            pass
        with nullcontext(inside()):
            [inside() for _ in range(2)]
        while inside():
            pass
    """,
    "other code that is compiled twice": """
    turns = [1, 2]
    while outside() or turns:
        turns.pop()
    with nullcontext(outside()):
        try:
            [outside() for _ in range(2)]
        except KeyError:
            pass
    try:
        int("x")
    except ValueError:
        pass
    return outside()
    """,
    "generator": """
    def holding():
        outside()
        try:
            yield outside()
        finally:
            inside()
    list(holding())
    """,
}


@pytest.mark.parametrize("name", BODIES)
def test_only_the_code_in_a_finally_block_counts(name):
    answers = []
    names = {
        "nullcontext": nullcontext,
        "inside": lambda: answers.append(is_in_finally()),
        "outside": lambda: answers.append(not is_in_finally()),
    }
    exec(f"def function():{BODIES[name]}", names)  # noqa: S102
    # The interpreter specializes code that has run a few times.
    for _ in range(20):
        call_plain(names["function"], (), {})
    assert set(answers) == {True}


def test_a_finally_block_around_the_handler_does_not_count():
    try:
        pass
    finally:
        assert not call_plain(is_in_finally, (), {})


def test_the_end_of_a_with_block_counts():
    answers = []

    def function():
        with ExitStack() as stack:
            stack.callback(lambda: answers.append(is_in_finally()))

    call_plain(function, (), {})
    assert answers == [True]


def test_another_thread_sees_the_finally_block_of_the_thread_that_waits_for_it():
    def in_another_thread():
        remember_callers()
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(copy_context().run, is_in_finally).result()

    def function():
        try:
            outside = in_another_thread()
        finally:
            inside = in_another_thread()
            remember_callers()
        # A handler's own stack is complete, so the remembered one is not used.
        return outside, inside, is_in_finally()

    assert copy_context().run(call_plain, function, (), {}) == (False, True, False)
