"""``batch run`` and `map` pay only for the rows that have changed, and an unedited output file is updated."""

import threading

import pytest

import wsaios
from tests.acceptance.batch.folder import traced
from tests.acceptance.model_service import model_service

RUN = ("batch", "run", "in.csv", "--model", "small", "--prompt", "say {word}", "--out", "r.jsonl")


@pytest.fixture
def service():
    with model_service() as running:
        yield running


@pytest.fixture
def run(folder, service):
    def run(words, *options):
        folder.write("in.csv", "\n".join(["word", *words]))
        return folder.run(*RUN, *options, **service.environment)

    return run


def results(folder):
    return [line["result"].removeprefix("SAY ") for line in folder.lines("r.jsonl")]


@pytest.mark.slow
def test_a_changed_input_updates_the_output_and_pays_for_its_new_rows(folder, service, run):
    whole = run("abc", "--dry-run", "--json").json
    run("ab")
    service.reset()
    estimate = run("abc", "--dry-run", "--json").json
    assert (estimate["reused"], estimate["estimated_input_tokens"] * 3) == (2, whole["estimated_input_tokens"])
    assert "reused: 2 rows" in run("cba").out
    assert (results(folder), service.prompts) == (list("CBA"), ["say c"])
    assert run("ab").status == 0
    assert (results(folder), service.prompts) == (list("AB"), ["say c"])
    assert run("abcd", "--fresh", "--json").summary["reused"] == 0
    assert len(service.requests) == 5


@pytest.mark.slow
def test_an_edited_output_or_one_of_other_options_is_not_replaced(folder, service, run):
    run("ab")
    other = run("abc", "--param", "seed=1")
    assert (other.status, "differs in" in other.err) == (2, True)
    folder.write("r.jsonl", "my notes")
    edited = run("abc")
    assert (edited.status, "may have been edited" in edited.err) == (2, True)
    assert ((folder.path / "r.jsonl").read_text(), len(service.requests)) == ("my notes", 2)
    assert run("abc", "--out", "other.jsonl", "--json").summary["reused"] == 2


@pytest.mark.slow
def test_a_killed_batch_gives_its_answers_and_gets_those_of_the_batch_that_replaced_it(folder, service, run):
    reached, killed = threading.Event(), threading.Event()

    def hold(request):
        if "say c" in str(request.body):
            reached.set()
            killed.wait(60)

    service.script = hold
    folder.write("in.csv", "word\na\nb\nc\nd")
    with traced(folder, (*RUN, "--running", "1"), **service.environment):
        assert reached.wait(60)
    killed.set()
    service.reset()
    assert run("abce", "--json").summary["reused"] == 2
    assert run("abcd", "--json").summary["reused"] == 1
    assert (results(folder), service.prompts) == (list("ABCD"), ["say c", "say d", "say e"])


@pytest.mark.slow
def test_an_output_that_is_edited_during_an_update_is_kept(folder, service, run):
    run("a")

    def edit(_):
        folder.write("r.jsonl", "my notes")

    service.script = edit
    assert [run("ab").status, run("ab").status] == [2, 2]
    assert (folder.path / "r.jsonl").read_text() == "my notes"
    (folder.path / "r.jsonl").unlink()
    assert run("ab").status == 0
    assert (results(folder), len(service.requests)) == (list("AB"), 2)


def test_map_pays_only_for_an_added_row_unless_it_is_fresh(service, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, value in {**service.environment, "no_proxy": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)

    def mapped(words, **options):
        return wsaios.map([{"word": word} for word in words], model="small", prompt="{word}", quiet=True, **options)

    mapped("ab")
    assert mapped("cab", dry_run=True).reused == 2
    assert [row["result"] for row in mapped("cab")] == list("CAB")
    assert service.prompts == list("abc")
    mapped("ca", fresh=True)
    assert service.prompts == list("aabcc")
