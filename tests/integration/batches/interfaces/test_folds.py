"""The option `folds` grades a model on its examples."""

import asyncio
import json
import re
import signal
import subprocess
import sys
import threading
from collections import Counter
from contextlib import nullcontext
from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import Reply, chat, error
from tests.forking import forked
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios import Scheduler
from wsaios.kernel.errors import BatchStopped, InvalidInput

# The first letter of a text decides its vector and a language model's answer. So "e7" is mislabelled.
EXAMPLES = [{"text": f"{name[0]}{number}", "label": name} for name in ("east", "north") for number in range(1, 6)]
EXAMPLES.insert(2, {"text": "e7", "label": "north"})
ROWS = [{"text": "e8"}, {"text": "n8"}]
ASK = "in.csv --prompt {text} --examples in.csv --folds 3"
RUN = f"batch run {ASK} --out out.csv"


def text_of(request):
    return request.body["messages"][-1]["content"].split()[0]


def answer(request):
    if "input" not in request.body:
        return chat("east" if text_of(request)[0] == "e" else "north")
    texts = request.body["input"]
    vectors = [[text[0] == "e", text[0] == "n", ord(text[-1]) % 8 / 20] for text in texts]
    data = [{"index": at, "embedding": list(map(float, vector))} for at, vector in enumerate(vectors)]
    return Reply(200, {"data": data, "usage": {"prompt_tokens": len(data)}})


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("wsaios.toml").write_text(CONFIG + '[models.vectors]\napi = "embeddings"\nprice = {input = 1, output = 0}\n')
    lines = [f"{row['text']},{row.get('label', '')}\n" for row in EXAMPLES + ROWS]
    Path("in.csv").write_text("text,label\n" + "".join(lines))
    provider.script = answer


def label(**options):
    return wsaios.map(ROWS, **{"model": "chat", "prompt": "{text}", "examples": EXAMPLES, "folds": 3} | options)


def test_the_summary_has_the_estimate_and_the_results_stay_as_they_are(command):
    summary = command(*f"{RUN} --model vectors".split())
    assert re.search(r"estimated accuracy: 90.9% \(95% interval: .*\), 10 of the 11 examples, .* 3 folds", summary)
    assert "only if the examples are a random sample" in summary
    assert re.search(r"most surely.*\n  row 3: e7 \(labelled north, got east, margin 0\.\d+\)\n", summary)
    assert re.findall(r"surest ([a-z ]+): .*lowest margin 0\.\d", summary) == ["quarter", "half", "three quarters"]
    assert "--folds" not in summary
    without = f"{RUN} --model vectors".replace(" --folds 3", "").replace("out.csv", "plain.csv")
    assert "add --folds 5" in command(*without.split())
    assert command(*without.split(), "--quiet") == ""
    assert Path("out.csv").read_bytes() == Path("plain.csv").read_bytes()


def test_each_example_is_asked_once_without_its_own_label_and_is_then_reused(provider, capsys):
    assert [row["result"] for row in label()] == ["east", "north"]
    assert Counter(map(text_of, provider.requests)) == Counter(row["text"] for row in ROWS + EXAMPLES)
    for request in provider.requests:
        shown = re.findall(r'Message: "(\w+)"', request.body["messages"][0]["content"])
        assert text_of(request) not in shown
        assert len(shown) in {7, 8, 11}
    assert "row 3: e7 (labelled north, got east)" in capsys.readouterr().err
    label(examples=EXAMPLES[::-1])
    label(limit=1, quiet=True)
    assert len(provider.requests) == 13
    assert capsys.readouterr().err.splitlines()[-1].startswith("estimated accuracy: 90.9%")


def test_rows_with_an_expected_answer_are_graded_by_margin_too(command):
    Path("other.csv").write_text("text,right\ne8,east\ne9,east\nn8,north\nn9,east\n")
    words = "batch run other.csv --model vectors --prompt {text} --examples in.csv --expect right --out out.csv"
    summary = command(*words.split())
    assert "surest half: " in summary
    assert "--folds" not in summary


@pytest.mark.parametrize("model", ["chat", "vectors"])
def test_a_label_with_one_example_is_graded(model, capsys):
    label(model=model, examples=[*EXAMPLES[:2], EXAMPLES[-1]])
    assert "of the 3 examples" in capsys.readouterr().err


def test_examples_with_several_labels_are_graded(provider, capsys):
    provider.script = lambda _: chat('["a", "b"]')
    examples = [{"text": "x", "label": ["b", "a"]}, {"text": "y", "label": ["a"]}, {"text": "z", "label": []}]
    label(examples=examples, multi_label=True)
    summary = capsys.readouterr().err
    assert "1 of the 3 examples" in summary
    assert "row 3: z (labelled nothing, got a; b)" in summary


def test_later_stages_get_no_example(capsys):
    assert [row["result"] for row in label(then=lambda result: result.upper())] == ["EAST", "NORTH"]
    assert "10 of the 11 examples" in capsys.readouterr().err


@pytest.mark.parametrize("model", ["chat", "vectors"])
def test_the_dry_run_counts_the_folds_until_they_have_run(provider, model):
    alone = label(model=model, folds=None, dry_run=True)
    preview = label(model=model, dry_run=True)
    assert (preview.rows, preview.fold_rows, preview.first) == (2, 11, alone.first)
    assert preview.estimated_input_cost > 3 * alone.estimated_input_cost
    assert not provider.requests
    label(model=model)
    repeated = label(model=model, dry_run=True)
    assert (repeated.fold_rows, repeated.estimated_input_tokens) == (0, 0)


@pytest.mark.parametrize("cap", [{"max_cost": 0.03}, {"max_cost": 0.12}, {"token_budget": 72}])
def test_one_cap_covers_the_batch_and_its_folds(provider, cap):
    for _ in range(2):
        with pytest.raises(BatchStopped, match="with its folds, the run has") as stopped:
            label(**cap)
        assert len(provider.requests) == (2 if cap == {"max_cost": 0.03} else 8)
    assert [row["result"] for row in stopped.value.rows] == ["east", "north"]
    label(max_cost=1)
    label(**cap)
    assert len(provider.requests) == 13


def test_a_cap_in_the_folds_leaves_the_results_written(command):
    summary = command(*f"{RUN} --model chat --max-cost 0.25".split(), status=75)
    assert "there is no estimate" in summary
    assert "raise the cap, and run the same command again" in summary
    assert len(Path("out.csv").read_text().splitlines()) == 14
    assert "nothing was run" not in command(*f"{RUN} --model chat".split())
    assert "nothing was run" in command(*f"{RUN} --model chat".split())


def test_a_failed_example_is_left_out_until_it_is_asked_again(provider, capsys):
    provider.script = lambda request: error(400, "not n1") if text_of(request) == "n1" else answer(request)
    label(quiet=True)
    assert re.search(r"9 of the 10 examples.*\n.*1 failed example.*not n1", capsys.readouterr().err)
    provider.script = answer
    provider.requests.clear()
    label(retry_failed=True)
    assert "10 of the 11 examples" in capsys.readouterr().err
    assert list(map(text_of, provider.requests)) == ["n1"]


def test_failed_rows_that_are_asked_again_get_only_what_the_folds_have_left_of_the_cap(provider):
    provider.script = lambda request: error(400, "not n8") if text_of(request) == "n8" else answer(request)
    label(max_cost=0.18)
    provider.script = answer
    provider.requests.clear()
    with pytest.raises(BatchStopped, match=r"with its folds, the run has cost 0\.18"):
        label(max_cost=0.18, retry_failed=True)
    assert not provider.requests


@pytest.mark.parametrize(
    "options, reason",
    [
        ({"examples": None}, "applies only with examples"),
        ({"folds": 1}, "2 to 20"),
        ({"folds": 12}, "11 different texts"),
        ({"cheap_model": "vectors"}, "grade each model alone"),
        ({"provider_batch": True, "finish_within": "2h"}, "one after another"),
    ],
)
def test_folds_that_cannot_work_are_refused_before_any_call(provider, options, reason):
    with pytest.raises(InvalidInput, match=reason):
        label(**options)
    assert not provider.requests


def test_an_empty_input_is_refused():
    with pytest.raises(InvalidInput, match="no rows"):
        wsaios.map([], model="chat", prompt="{text}", examples=EXAMPLES, folds=3)


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("database", ["sqlite", "postgres"])
async def test_folds_run_on_both_databases_and_beside_a_scheduler(request, provider, database, is_running):
    url = str(request.getfixturevalue("postgres").fresh()) if database == "postgres" else "sqlite:///work.db"
    words = [sys.executable, "-m", "wsaios", *RUN.split(), "--model", "chat", "--ledger", url, "--json"]
    async with Scheduler(url) if is_running else nullcontext():
        for ran in (11, 0):
            done = await asyncio.to_thread(forked.run, words, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stderr
            figures = json.loads(done.stdout)["cross_validation"]
            assert (figures["accuracy"]["correct"], figures["ran"], figures["usage"]["tokens"]) == (10, ran, 99)
    assert len(provider.requests) == 24


async def test_equal_calls_on_one_scheduler_share_their_folds(provider):
    async with Scheduler("sqlite:///work.db") as scheduler:
        options = {"model": "chat", "prompt": "{text}", "examples": EXAMPLES, "folds": 3}
        await asyncio.gather(scheduler.map(ROWS, **options), scheduler.map(ROWS, **options))
    assert len(provider.requests) == 13


@pytest.mark.slow
def test_ctrl_c_in_a_fold_ends_the_command_and_the_next_one_resumes(provider, command):
    in_fold = threading.Event()
    may_answer = threading.Event()

    def script(request):
        if request.body["messages"][0]["content"].count("Message:") < len(EXAMPLES):
            in_fold.set()
            may_answer.wait(60)
        return answer(request)

    provider.script = script
    words = f"{RUN} --model chat".split()
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with forked.Popen([sys.executable, "-m", "wsaios", *words], **pipes) as process:
        assert in_fold.wait(60)
        process.send_signal(signal.SIGINT)
        assert any("SIGINT" in line for line in process.stderr)
        may_answer.set()
        assert "run the same command again to resume" in process.stdout.read()
        assert process.wait() == 130
    assert "10 of the 11 examples" in command(*words)
    assert len(provider.requests) == 24


def test_compare_grades_each_candidate_on_the_examples(command, provider):
    words = f"compare {ASK} --model chat --model vectors --out sides.jsonl".split()
    summary = command(*words)
    assert re.search(r"estimated accuracy.*\nchat +11 +90.9%.*\nvectors +11 +90.9%", summary)
    assert "vectors: accuracy by margin" in summary
    assert "row 3: e7 (labelled north, got east" in summary
    assert "--folds" not in summary
    first = json.loads(Path("sides.jsonl").read_text().splitlines()[0])
    assert first == {"row": 3, "prompt": "e7", "agree": True, "expected": "north", "chat": "east", "vectors": "east"}
    provider.requests.clear()
    result = command(*words, "--expect", "label", "--json")
    assert (result["folds"], result["rows"]) == (3, 11)
    assert 13 * 0.015 < result["candidates"][0]["projected_cost"] < 1.5 * 13 * 0.015
    assert not provider.requests
    command(*f"{RUN} --model chat".split())
    assert len(provider.requests) == 13


def test_compare_keeps_to_its_sample_and_its_cap(provider):
    options = {"model": "chat", "prompt": ["{text}", "{text} ?"], "examples": EXAMPLES, "folds": 3, "sample": 4}
    with pytest.raises(BatchStopped, match="max_cost is too low"):
        wsaios.compare(ROWS, max_cost=0.09, **options)
    assert len(provider.requests) == 6
    assert wsaios.compare(ROWS, **options).rows == 4
    assert len(provider.requests) == 8


def test_compare_refuses_right_answers_for_other_rows_beside_folds(provider):
    options = {"model": ["chat", "vectors"], "prompt": "{text}", "examples": EXAMPLES, "folds": 3}
    with pytest.raises(InvalidInput, match="pass only one of them"):
        wsaios.compare([{"text": "e8", "right": "east"}], expect="right", **options)
    assert not provider.requests


def test_the_rows_to_pay_for_include_the_folds(command, provider):
    command(*f"{RUN} --model chat".split())
    provider.requests.clear()
    said = command(*f"{RUN} --model chat --system Other".split())
    assert f"paying for {len(provider.requests)} rows, 11 of them in the folds" in said
    Path("in.csv").write_text(Path("in.csv").read_text() + "e9,\n")
    provider.requests.clear()
    said = command(*f"{RUN} --model chat --system Other".split())
    assert len(provider.requests) == 1
    assert "paying for 1 row\n" in said
