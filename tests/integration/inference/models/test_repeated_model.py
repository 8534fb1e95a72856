"""One model may answer in several stages of a row."""

import json
from pathlib import Path

import pytest

from tests.acceptance.model_service import error
from tests.integration.inference.models.repeated_batch import OUT, files, run  # noqa: F401
from wsaios.kernel.errors import InvalidInput

SMALL = "model/small"
THREE = {"then": [SMALL, SMALL], "then_prompt": ["b {result} {word}", "c {result}"]}


def results():
    return [json.loads(line)["result"] for line in OUT.read_text().splitlines()]


async def test_each_stage_has_its_own_template_and_its_own_stored_answer(service):
    await run(**THREE)
    assert results() == ["C B TEA TEA", "C B MILK MILK", "C B RUM RUM"]
    assert len(service.prompts) == 9

    service.reset()
    Path("in.csv").write_text("word\ngin\ntea\n")
    await run(**THREE)
    assert results() == ["C B GIN GIN", "C B TEA TEA"]
    assert service.prompts == ["b GIN gin", "c B GIN GIN", "gin"]

    service.reset()
    await run(then=[SMALL, SMALL], then_prompt=["b {result} {word}", "d {result}"])
    assert service.prompts == ["d B GIN GIN", "d B TEA TEA"]


async def test_a_stage_without_a_template_does_not_take_that_of_another(service):
    await run(then=[SMALL, SMALL], then_prompt=["b {result}", ""], limit=1)
    assert service.prompts == ["B TEA", "b TEA", "tea"]


async def test_a_failed_row_goes_on_at_its_stage(service):
    service.script = lambda request: error(400, "no") if "b MILK" in str(request.body) else None
    assert (await run(**THREE)).failed == 1
    service.reset()
    assert (await run(**THREE, retry_failed=True)).failed == 0
    assert service.prompts == ["b MILK milk", "c B MILK MILK"]


@pytest.mark.parametrize("stages", ["changed_job:mark small", "large small large", "small large small"])
async def test_small_queues_do_not_make_the_model_wait_for_itself(service, stages):
    Path("changed_job.py").write_text("def mark(text):\n    return text\n")
    Path("in.csv").write_text("word\n" + "".join(f"w{number}\n" for number in range(20)))
    await run(then=[name if ":" in name else f"model/{name}" for name in stages.split()], buffer=2)
    assert results() == [f"W{number}" for number in range(20)]


@pytest.mark.parametrize("options", [{"provider_batch": True}, {"overflow": "reject"}, {"buffer": 5}])
async def test_options_that_need_distinct_models_are_refused(service, options):
    with pytest.raises(InvalidInput, match="under a second name"):
        await run(**THREE, **options)
    assert not service.requests
