"""When a local model's free answer is ended early, and how it is asked for again."""

import pytest

from wsaios.definitions.json_schema import parse_answer
from wsaios.inference.huggingface.free_answer import FreeAnswer
from wsaios.inference.serving.structured import SchemaMismatch, Structured
from wsaios.kernel.batches.batch_definition import label_schema
from wsaios.kernel.ports.model import ModelInput, ModelOutput

LABELS = {"late fee": "A charge.", "Café": "", "退款": "", "+": ""}
ONE = label_schema(LABELS)
SEVERAL = label_schema(LABELS, several=True)
USABLE = [
    *(" LATE  Fee.", "**late fee**", "“退款”。", "+", "- late fee: A charge."),
    *("cafe\u0301", '"Caf\\u00e9"', '```json\n{"label": "Café"}\n```'),
]
USABLE_LISTS = ["None", "[]", '{"labels": ["Café", "+"]}', "late fee, café, and 退款", "- Café\n- late fee"]


def free(schema=ONE, prompt="Which?", *, knows_thinking=False):
    return FreeAnswer(schema, prompt, knows_thinking=knows_thinking)


@pytest.mark.parametrize(
    "schema, text",
    [
        *((ONE, text) for text in USABLE),
        *((SEVERAL, text) for text in USABLE_LISTS),
        ({"type": "object"}, 'Here it is: {"a": 1}'),
    ],
)
def test_no_usable_answer_is_ended_early(schema, text):
    parse_answer(text, schema, cut_off=False)
    for whole in (text, f"<think>It is hard.</think>\n{text}"):
        assert all(free(schema).may_become_usable(whole[:end]) for end in range(len(whole) + 1))


@pytest.mark.parametrize(
    "schema, text", [(ONE, "The"), (ONE, "Café\n- l"), (ONE, "<think>a</think>The"), (SEVERAL, "Café, because")]
)
def test_an_answer_ends_once_it_cannot_become_a_label(schema, text):
    assert not free(schema).may_become_usable(text)


def test_thinking_needs_no_opening_tag_in_the_answer():
    opened = free(prompt="Which?<think>\n")
    assert opened.may_become_usable("The")
    assert opened.reasoning("The") is None
    assert opened.reasoning("Hard.</think>\nThe") == "Hard.</think>\n"
    assert free(knows_thinking=True).may_become_usable("The")
    assert not free(prompt="<think></think>\n", knows_thinking=True).may_become_usable("The")


@pytest.mark.parametrize(
    "first, retries, constraints",
    [
        (ModelOutput("The", "stop", constrain_after=""), 2, [None, ""]),
        (ModelOutput("The", "length", constrain_after="a</think>"), 2, [None, "a</think>"]),
        (ModelOutput("The", "stop", constrain_after=""), 0, [None]),
        (ModelOutput("The", "stop"), 2, [None, None, None]),
    ],
)
async def test_one_constrained_call_replaces_the_corrections(first, retries, constraints):
    asked = []

    async def call(inputs):
        asked.extend(inputs)
        return [first]

    (answer,) = await Structured(call, retries)([ModelInput([{"role": "user", "content": "Which?"}], schema=ONE)])
    assert isinstance(answer, SchemaMismatch)
    assert [given.constrain_after for given in asked] == constraints
