import pytest

from wsaios.config.sections.models import EndpointConfig
from wsaios.inference.openai.cut_prompts import CutPrompts, may_cut
from wsaios.kernel.ports.model import ModelInput, ModelOutput


@pytest.mark.parametrize(
    "base_url, is_measured",
    [
        ("https://api.openai.com/v1", False),
        ("https://example.openai.azure.com/openai/v1", False),
        ("http://localhost:11434/v1", True),
    ],
)
def test_prompts_are_compared_only_where_a_server_may_cut_them(base_url, is_measured):
    prompts = CutPrompts("m", print, compares=may_cut(EndpointConfig(base_url=base_url)))
    given = ModelInput([{"role": "user", "content": "tea " * 200}])
    output = prompts.check(given, ModelOutput("no", input_tokens=210))
    assert (output.origin is not None) == is_measured
