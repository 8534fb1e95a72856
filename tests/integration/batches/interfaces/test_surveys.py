"""The open questions of a survey: blank answers, one named column for each question, and mistakes in the prompt."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import polars as pl
import pytest

import wsaios
from tests.acceptance.model_service import chat, error
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios.kernel.errors import BatchStopped, InputError, InvalidInput

PEOPLE = list("abcdef")
LIKES = ["", "speed 2", " ", "docs 4", "speed 5", "\u200b"]
DISLIKES = ["docs 1", "", "speed 3", "docs 4", "", ""]
LIKED = ["", "speed", "", "docs", "speed", ""]
DISLIKED = ["docs", "", "speed", "docs", "", ""]
SURVEY = pd.DataFrame({"person": PEOPLE, "like": LIKES, "dislike": DISLIKES})
OPTIONS = {"model": "chat", "prompt": "{like}", "labels": ["speed", "docs"]}
SKIP = ("--skip", "blank")
WRITERS = {
    "csv": lambda frame, name: frame.to_csv(name, index=False),
    "xlsx": lambda frame, name: frame.to_excel(name, index=False),
    "parquet": lambda frame, name: frame.to_parquet(name),
    "jsonl": lambda frame, name: frame.replace("", None).to_json(name, orient="records", lines=True),
}


def read(name):
    """Return a table's columns as lists of texts, which are empty for missing values."""
    readers = {
        ".csv": lambda: pd.read_csv(name, dtype=str),
        ".xlsx": lambda: pd.read_excel(name, dtype=str),
        ".parquet": lambda: pd.read_parquet(name),
        ".jsonl": lambda: pd.read_json(name, lines=True, dtype=False),
    }
    return readers[Path(name).suffix]().astype(object).fillna("").astype(str).to_dict("list")


def answer(request):
    prompt = request.body["messages"][-1]["content"]
    if "refuse" in prompt:
        return error(400, "bad row")
    return chat("speed" if prompt.startswith("speed") else "docs")


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG, encoding="utf-8")
    provider.script = answer
    SURVEY.to_csv("in.csv", index=False)


@pytest.fixture
def run(command):
    def label(*words, source="in.csv", prompt="{like}", out="out.csv", status=0):
        asked = ("--model", "chat", "--prompt", prompt, "--labels", "speed,docs")
        return command("batch", "run", source, *asked, "--out", out, *words, status=status)

    return label


@pytest.mark.parametrize("kind", WRITERS)
def test_two_questions_keep_every_respondent_and_ask_only_about_answers(run, provider, kind):
    WRITERS[kind](SURVEY, f"survey.{kind}")
    kept = (*SKIP, "--keep-columns")
    printed = run(*kept, "--into", "likes", source=f"survey.{kind}", out=f"one.{kind}")
    run(*kept, "--into", "dislikes", prompt="{dislike}", source=f"one.{kind}", out=f"two.{kind}")
    columns = read(f"two.{kind}")
    assert list(columns) == ["id", "dislikes", "likes", "person", "like", "dislike"]
    assert (columns["id"], columns["person"]) == (list("123456"), PEOPLE)
    assert (columns["likes"], columns["dislikes"]) == (LIKED, DISLIKED)
    assert len(provider.requests) == 5  # "docs 4" is asked once
    assert "labels: speed 2, docs 1\nskipped: 3 blank rows, kept with an empty result" in printed


def test_apostrophes_do_not_pile_up_in_csv_and_reach_no_prompt(run, provider):
    pd.DataFrame({"id": ["@a", "b"], "like": ["-speed", "'Tis"], "-dislike": ["-", "=1"]}).to_csv("in.csv", index=False)
    run("--keep-columns", "--into", "first", out="one.csv")
    run("--keep-columns", "--into", "second", source="one.csv", out="two.csv")
    columns = read("two.csv")
    assert (columns["id"], columns["'-dislike"]) == (["'@a", "b"], ["'-", "'=1"])
    run("--keep-columns", source="two.csv", out="plain.csv")
    assert read("plain.csv")["like"] == ["'-speed", "'Tis"]
    run(source="plain.csv")
    assert sorted(prompt.split()[0] for prompt in provider.prompts) == ["'Tis", "-speed"]


@pytest.mark.parametrize("kind", WRITERS)
def test_blank_rows_keep_their_place_without_a_call_also_in_an_export(run, command, provider, kind):
    WRITERS[kind](SURVEY, f"survey.{kind}")
    summary = run("--json", source=f"survey.{kind}")
    assert read("out.csv") == {"id": list("123456"), "result": LIKED}
    assert (summary["rows"], summary["failed"], summary["skipped_blank"], len(provider.requests)) == (3, 0, 3, 3)
    command("batch", "export", summary["id"], "--out", "export.csv")
    assert (read("export.csv")["row"], read("export.csv")["result"]) == (list("123456"), LIKED)


def test_included_blank_rows_are_counted_apart_and_skipping_them_later_is_free(run, provider):
    printed = run("--limit", "5", "--include", "blank")
    assert "labels: docs 3, speed 2\nwithout the blank rows: speed 2, docs 1" in printed
    summary = run("--limit", "5", *SKIP, "--json")
    assert (summary["rows"], summary["skipped_blank"], summary["labels"]) == (3, 2, {"speed": 2, "docs": 1})
    assert (read("out.csv")["id"], len(provider.requests)) == (["2", "4", "5"], 5)
    assert "--limit 3 shrinks it" in run("--limit", "3", *SKIP, status=2)


def test_samples_grades_and_projections_leave_blank_rows_out(run, provider):
    SURVEY.assign(right="speed").to_csv("in.csv", index=False)
    summary = run(*SKIP, "--sample", "2", "--keep-columns", "--json")
    assert set(read("out.csv")["id"]) < {"2", "4", "5"}
    assert (summary["projection"]["rows"], summary["skipped_blank"]) == (3, 3)
    pd.DataFrame({"id": range(1, 7), "result": "speed"}).to_csv("right.csv", index=False)
    for grading in (("--expect", "right"), ("--expect-file", "right.csv")):
        printed = run(*SKIP, *grading, "--keep-columns", "--into", "likes")
        assert "matched none" not in printed
        assert read("out.csv")["likes_correct"] == ["", "true", "", "false", "true", ""]
    assert len(provider.requests) == 3


def test_errors_and_exports_have_the_numbers_of_the_input(run, command):
    SURVEY.replace("docs 4", "refuse").to_csv("in.csv", index=False)
    batch = run(*SKIP, "--id", "person", "--keep-columns", "--keep-failed", "--json", status=1)["id"]
    assert read("out.csv")["id"] == PEOPLE
    assert [bool(text) for text in read("out.csv")["error"]] == [person == "d" for person in PEOPLE]
    assert (read("out.errors.csv")["id"], read("out.errors.csv")["row"]) == (["d"], ["4"])
    assert [(row["id"], row["row"]) for row in command("batch", "errors", batch, "--json")] == [("d", 4)]
    command("batch", "export", batch, "--out", "rows.csv")
    assert (read("rows.csv")["input_id"], read("rows.csv")["row"]) == (list("bde"), list("245"))
    command("batch", "export", batch, "--out", "all.csv", "--keep-columns")
    assert read("all.csv")["person"] == PEOPLE
    assert read("all.csv")["state"] == ["skipped", "succeeded", "skipped", "failed", "succeeded", "skipped"]


def test_blank_rows_stay_between_rows_that_are_split_or_go_to_a_later_stage(run, provider):
    SURVEY.replace("speed 5", "speed " * 40).to_csv("in.csv", index=False)
    run(*SKIP, "--keep-columns", "--split", "100", "--into", "likes")
    assert (read("out.csv")["likes"], read("out.csv")["likes_conflicts"]) == (LIKED, [""] * 6)
    run(*SKIP, "--keep-columns", "--then", "model/unpriced", "--then-prompt", "{result} of {person}", out="then.csv")
    assert read("then.csv")["result"] == LIKED


def test_blank_rows_of_several_files_and_beside_further_headers_keep_their_ids(run):
    Path("parts").mkdir()
    SURVEY[:3].to_csv("parts/a.csv", index=False)
    SURVEY[3:].to_csv("parts/b.csv", index=False)
    run(*SKIP, "--keep-columns", source="parts")
    assert (read("out.csv")["result"], read("out.csv")["source_file"]) == (LIKED, ["a.csv"] * 3 + ["b.csv"] * 3)
    Path("joined.csv").write_bytes(Path("parts/a.csv").read_bytes() + Path("parts/b.csv").read_bytes())
    flags = ("--skip", "headers,blank", "--keep-columns")
    run(*flags, "--into", "likes", source="joined.csv", out="one.csv")
    run(*flags, "--into", "dislikes", prompt="{dislike}", source="one.csv", out="two.csv")
    columns = read("two.csv")
    assert list(columns) == ["id", "dislikes", "likes", "person", "like", "dislike"]
    assert (columns["id"], columns["likes"], columns["dislikes"]) == (list("123567"), LIKED, DISLIKED)


def test_a_row_with_one_filled_placeholder_or_a_conversation_is_not_blank(provider):
    rows = [{"a": {"text": ""}, "b": None}, {"a": {"text": ""}, "b": "speed"}]
    found = wsaios.map(rows, model="chat", prompt="{a.text}{b}", skip="blank")
    assert [row["result"] for row in found] == [None, "speed"]
    rows = [{"prompt": None}, {"prompt": "", "messages": [{"role": "user", "content": "docs"}]}, {"prompt": " "}]
    assert [row["result"] for row in wsaios.map(rows, model="chat", skip="blank")] == [None, "docs", None]
    assert len(provider.requests) == 2


def test_the_option_is_refused_where_it_leaves_no_rows_or_there_is_no_prompt(run, provider):
    assert "no row has text for its prompt; to send blank rows, use --include blank" in run("--limit", "1", status=2)
    assert "--include: contradicts --skip blank" in run(*SKIP, "--include", "blank", status=2)
    assert "must be blank, headers or hidden" in run("--include", "blanks", status=2)
    with pytest.raises(InvalidInput, match="include: blank applies only to a model's prompts"):
        wsaios.map(SURVEY, handler=lambda like: like, include="blank")
    with pytest.raises(InputError, match="already appears"):
        wsaios.map(SURVEY.assign(person=list("abadef")), **OPTIONS, id="person")
    with pytest.raises(InvalidInput, match="applies only to a model's prompts"):
        wsaios.map(SURVEY, handler=lambda like: like, skip="blank")
    with pytest.raises(InvalidInput, match="applies only to a file, except for the value blank"):
        wsaios.map(SURVEY, **OPTIONS, skip="blank,headers")
    with pytest.raises(InputError, match="already appears"):
        wsaios.map(SURVEY.assign(person=list("abadef")), **OPTIONS, skip="blank", id="person")
    assert provider.requests == []


@pytest.mark.parametrize(
    "data", [SURVEY.replace("", None), pl.DataFrame(SURVEY.to_dict("list")), SURVEY.to_dict("records"), "in.csv"]
)
def test_map_keeps_blank_rows_with_an_empty_result(data, provider, capfd):
    def columns(**more):
        found = wsaios.map(data, **OPTIONS, skip="blank", into="likes", **more)
        return pd.DataFrame(found.to_dicts() if isinstance(found, pl.DataFrame) else found).fillna("").to_dict("list")

    whole = columns()
    assert (whole["person"], whole["likes"], whole["likes_error"]) == (PEOPLE, LIKED, [""] * 6)
    assert "3 rows, 3 succeeded, 0 failed" in capfd.readouterr().err
    assert columns(limit=3)["likes"] == LIKED[:3]
    assert set(columns(sample=2)["person"]) < set("bde")
    assert columns(sample=5)["person"] == list("bde")
    assert len(provider.requests) == 3


def test_a_comparison_asks_only_about_rows_that_have_text_for_every_prompt(provider):
    frame = SURVEY.assign(right="docs")
    found = wsaios.compare(frame, **OPTIONS | {"prompt": ["{like}", "{dislike}!"]}, expect="right", skip="blank")
    assert (found.rows, found.input_rows, len(provider.requests)) == (1, 1, 2)
    found = wsaios.compare(frame, **OPTIONS | {"model": ["chat", "unpriced"]}, skip="blank")
    assert (found.rows, found.input_rows, found.candidates[0].options["skip"]) == (3, 3, "blank")


def test_an_upload_skips_blank_rows_or_counts_them_apart(server, provider):
    def upload(**form):
        form |= {"handler": "model/chat", "prompt": "{like}", "options": json.dumps({"labels": OPTIONS["labels"]})}
        files = {"file": ("in.csv", Path("in.csv").read_bytes())}
        accepted = server.http.post("/batches/upload", files=files, data=form).raise_for_status().json()
        assert server.http.get(f"/batches/{accepted['id']}", params={"wait": 50}).json()["finished"]
        return f"/batches/{accepted['id']}", accepted.get("notes")

    path, notes = upload(skip="blank")
    assert notes == ["in.csv: skipped 3 rows (no text for the prompt), first in row 1, line 2"]
    assert [row["input_row"] for row in server.http.get(f"{path}/results").json()["items"]] == [2, 4, 5]
    assert [json.loads(line)["row"] for line in server.http.get(f"{path}/download").text.splitlines()] == [2, 4, 5]
    assert len(provider.requests) == 3
    path, notes = upload(id="person")
    rows = map(json.loads, server.http.get(f"{path}/download?keep_columns=true").text.splitlines())
    kept = [(row["input_id"], row["result"] or "", row["dislike"]) for row in rows]
    assert kept == list(zip(PEOPLE, LIKED, DISLIKES, strict=True))
    assert len(provider.requests) == 6
    path, notes = upload(include="blank")
    summary = server.http.get(f"{path}/summary").json()
    assert (summary["labels_without_blank"], summary["blank_rows"]) == ({"speed": 2, "docs": 1}, 3)


def test_into_writes_a_finished_batch_again_and_keeps_the_names_of_the_input(run, provider):
    SURVEY.assign(id=list("uvwxyz"), result="+1").to_csv("in.csv", index=False)
    first = run("--include", "blank", "--keep-columns", "--json")
    second = run("--include", "blank", "--keep-columns", "--into", "likes", "--json")
    columns = read("out.csv")
    assert list(columns) == ["id", "likes", "likes_prompt_warning", "person", "like", "dislike", "result"]
    assert (columns["id"], second["id"], len(provider.requests)) == (list("uvwxyz"), first["id"], 6)
    run(*SKIP, "--keep-columns", "--into", "likes", source="out.csv", out="again.csv")
    assert list(read("again.csv")) == ["id", "likes", "person", "like", "dislike", "result"]
    assert read("again.csv")["likes"] == LIKED


def test_into_is_the_prefix_of_fields_and_items(command, provider):
    provider.script = lambda _: chat(json.dumps({"tags": ["x", "y"], "score": 1}))
    fields = ("--field", "tags list", "--field", "score integer", "--explode", "tags", "--fields-only")
    asked = ("--model", "chat", "--prompt", "{like}", "--limit", "2")
    command("batch", "run", "in.csv", *asked, *fields, *SKIP, "--keep-columns", "--into", "q", "--out", "out.csv")
    columns = read("out.csv")
    assert list(columns) == ["id", "person", "like", "dislike", "q_tags", "q_score"]
    assert (columns["q_tags"], columns["q_score"]) == (["", "x", "y"], ["", "1", "1"])


@pytest.mark.parametrize(
    "into, reason",
    [
        ("like", "the rows are read from the column 'like'"),
        ("car", "it would also replace 'car_model'"),
        ("id", "the results have their ids in the column 'id'"),
    ],
)
def test_into_replaces_no_column_that_is_needed_or_was_not_named(run, provider, into, reason):
    SURVEY.assign(car_model="x").to_csv("in.csv", index=False)
    assert reason in run("--keep-columns", "--into", into, status=2)
    assert provider.requests == []


def test_an_unknown_column_gets_the_closest_one_and_no_advice_about_headers(run):
    right = "What do you like least about using the library?"
    names = [*(f"How often did you visit branch {number}? " for number in range(29)), right]
    pd.DataFrame([["x"] * 30], columns=names).to_csv("in.csv", index=False)
    printed = run(prompt="{What do you like least about the library?}", status=2)
    assert printed.rstrip().endswith(f"the closest column is {right!r}")
    assert ("line of column names" in printed, "read the columns" in printed) == (False, False)


@pytest.mark.parametrize(
    "options, problem",
    [
        ({"prompt": "{person} {{ Dislike }}"}, r"prompt: \{\{ Dislike \}\} would .* write \{Dislike\}"),
        ({"prompt": "{person}", "system": "Mind {Dislike}."}, r"system: \{Dislike\} would .* move it to the prompt"),
        ({"prompt": "{dislike}", "system": "Mind {person.age}."}, r"system: \{person.age\} would"),
        ({"prompt": "{person}", "then": "model/chat", "then_prompt": "{person} {{result}}"}, r"write \{result\}"),
    ],
)
def test_a_column_in_braces_that_stay_text_needs_literal_braces(provider, options, problem):
    with pytest.raises(InvalidInput, match=problem + r".*add literal_braces=True"):
        wsaios.map(SURVEY[:1], model="chat", quiet=True, **options)
    assert not provider.requests
    assert wsaios.map(SURVEY[:1], model="chat", quiet=True, literal_braces=True, **options)["result"].notna().all()


def test_other_braces_and_those_of_a_filled_column_are_sent_as_text(provider, capfd):
    system = 'Mind {person}, not {other} or {"like": 1}.'
    wsaios.map(
        SURVEY[:1], model="chat", prompt='{person} {{person}} {{"like": 1}} {{other}}', system=system, quiet=True
    )
    assert provider.prompts == ['a {person} {"like": 1} {other}']
    assert provider.requests[0].body["messages"][0]["content"] == system
    assert capfd.readouterr().err == ""


def test_the_braces_of_a_latex_command_are_text(provider):
    wsaios.map(
        SURVEY[:1], model="chat", prompt=r"{person} \frac{{1}}{{dislike}}", system=r"\boxed{dislike}", quiet=True
    )
    assert provider.prompts == [r"a \frac{1}{dislike}"]


def test_a_comparison_checks_the_braces_of_every_prompt(provider):
    options = {"model": "chat", "prompt": ["{person}", "{person} {{dislike}}"], "quiet": True}
    with pytest.raises(InvalidInput, match="literal_braces"):
        wsaios.compare(SURVEY[:1], **options)
    assert not provider.requests
    wsaios.compare(SURVEY[:1], literal_braces=True, **options)
    assert provider.prompts == ["a", "a {dislike}"]


def test_the_header_of_a_codebook_is_announced_and_not_offered(provider, capfd):
    Path("book.csv").write_text("code,definition\nspeed,How fast it is\ndocs,The manual\n")
    wsaios.map(SURVEY[:1], model="chat", prompt="{person}", labels_file="book.csv", quiet=True)
    assert "definition" not in json.dumps(provider.requests[0].body)
    assert "book.csv: skipped the header ('code', 'definition')" in capfd.readouterr().err


def test_a_missing_key_names_the_env_file_and_what_to_correct(run, provider, monkeypatch):
    monkeypatch.delenv("OPENAI_API_KEY")
    provider.script = lambda _: error(401, "no key")
    printed = run(status=2)
    assert ".env" not in printed
    assert "correct the key, the model's name or whatever else the error names, and run the same command" in printed
    Path(".env").write_text("OPENAI_API_KEY=secret\n")
    assert "the file .env is not read" in run(status=2)
    Path("wsaios.toml").write_text('[models.chat]\nbackend = "openai"\napi_key_env = "NO_SUCH_KEY"\n')
    assert "the file .env is not read" in run(out="other.csv", status=2)


def test_examples_that_overflow_the_context_are_named_before_the_advice_to_resume(provider):
    provider.script = lambda _: error(400, "This model's maximum context length is 8192 tokens.")
    examples = [{"like": "fast", "label": "speed"}, {"like": "clear", "label": "docs"}]
    with pytest.raises(BatchStopped, match=r"use fewer or shorter examples, or choose .*, and call map again"):
        wsaios.map([{"like": f"row {number}"} for number in range(60)], **OPTIONS, examples=examples)


@pytest.mark.parametrize("kind", WRITERS)
def test_one_column_can_decide_which_rows_are_blank(run, provider, kind):
    WRITERS[kind](SURVEY.rename(columns={"like": "Q1: good, or bad"}), f"survey.{kind}")
    asked = {"source": f"survey.{kind}", "prompt": "{Q1: good, or bad} says {person}"}
    note = run(*SKIP, "--dry-run", **asked)
    assert "is empty in 3 of the 6 rows to be sent; to leave such rows out, use --skip 'blank:Q1: good, or bad'" in note
    assert "is empty in" not in run("--skip", "blank:q1: Good, or bad", "--keep-columns", **asked)
    assert read("out.csv")["result"] == LIKED
    assert len(provider.requests) == 3


def test_map_compare_and_uploads_take_a_blank_column(server):
    options = OPTIONS | {"prompt": "{like} {person}", "skip": "blank:like", "ledger": "own.db"}
    assert wsaios.map(SURVEY, **options)["result"].fillna("").tolist() == LIKED
    assert wsaios.compare(SURVEY, **options | {"prompt": ["{like} {person}", "{like} {dislike}"]}).rows == 3
    form = {"handler": "model/chat", "prompt": "{like} {person}", "skip": "headers,blank:like"}
    files = {"file": ("in.csv", Path("in.csv").read_bytes())}
    assert server.http.post("/batches/upload", files=files, data=form).json()["rows"] == 3


def test_the_advice_about_further_headers_keeps_the_blank_column(run):
    Path("in.csv").write_text("like\nspeed\nlike\n")
    assert "add --skip headers,blank:like" in run("--skip", "blank:like", "--dry-run")


def test_a_placeholder_that_is_rarely_empty_gets_no_note(run):
    pd.DataFrame({"person": range(20), "like": [""] + ["speed"] * 19}).to_csv("in.csv", index=False)
    assert "is empty in" not in run(*SKIP, "--dry-run", prompt="{like} {person}")


@pytest.mark.parametrize(
    "value, reason",
    [
        ("blank:dislike", "'dislike' is not a placeholder of the prompt, which has 'like'"),
        ("blank:like,headers", "put other values first"),
        ("blank:", "a colon goes between blank and a column"),
        ("blank,headers:like", "a colon goes between blank and a column"),
    ],
)
def test_a_blank_column_that_cannot_apply_is_refused(run, provider, value, reason):
    assert reason in run("--skip", value, status=2)
    assert provider.requests == []


def test_into_lists_every_column_that_it_replaces_unless_it_only_fills_an_empty_one(run):
    Path("in.csv").write_text("id,like,car,car_model,theme\n1,speed,VW,Golf,\n")
    printed = run("--keep-columns", "--into", "car", "--quiet")
    assert "--into car replaces the input's 'car', 'car_model' in the results" in printed
    assert "earlier" not in printed
    assert "replaces" not in run("--keep-columns", "--into", "theme")


@pytest.mark.parametrize(
    "columns, lost",
    [
        ({"paid": "by hand"}, "'paid'"),
        ({"paid": [np.zeros(2)] * 6}, "'paid'"),
        ({"paid_error": "declined"}, "'paid_error'"),
        ({"paid": "card", "paid_error": "declined"}, "'paid', 'paid_error'"),
        ({"paid": pd.NA}, None),
        ({"paid": np.nan}, None),
    ],
)
def test_map_warns_when_into_replaces_the_users_values_but_not_its_own(capfd, columns, lost):
    labelled = wsaios.map(SURVEY.assign(**columns), **OPTIONS, into="paid")
    printed = capfd.readouterr().err
    assert f"replaces the input's {lost} in" in printed if lost else "replaces" not in printed
    wsaios.map(labelled, **OPTIONS, into="paid")
    assert "replaces" not in capfd.readouterr().err


@pytest.mark.parametrize("id_flags", [(), ("--id", "person")])
@pytest.mark.parametrize("starts_with_into", [True, False])
def test_errors_have_the_ids_of_the_results_that_were_written_last(run, command, id_flags, starts_with_into):
    SURVEY.replace("docs 4", "refuse").assign(id=list("654321")).to_csv("in.csv", index=False)
    for has_into in (starts_with_into, not starts_with_into, starts_with_into):
        into = ("--into", "likes") if has_into else ()
        batch = run(*SKIP, *id_flags, *into, "--keep-columns", "--json", status=1)["id"]
        ids = [str(row["id"]) for row in command("batch", "errors", batch, "--json")]
        assert ids == read("out.errors.csv")["id"]
        assert (ids == ["3"]) == has_into


def test_a_dry_run_counts_the_answers_that_the_run_then_deletes(run):
    flags = (*SKIP, "--delete-earlier")
    assert "would delete nothing" in run(*flags, "--dry-run")
    assert not Path("wsaios.db").exists()
    first = run(*flags, "--json")["id"]
    assert "would delete nothing" in run(*flags, "--dry-run")
    assert run(*flags, "--dry-run", "--fresh", "--json")["delete_earlier"] == {first: 3}
    SURVEY[:2].to_csv("in.csv", index=False)
    assert "1 earlier batch with 3 answers; this run reuses 1, so at least 2 won't" in run(*flags, "--dry-run")
    assert "would delete nothing" in run(*flags, "--dry-run", "--limit", "2")
    assert "deleted 1 earlier batch" in run(*flags)


def test_a_shared_batch_is_deleted_once_both_jobs_have_replaced_it(run):
    def night(table):
        table.to_csv("in.csv", index=False)
        table.to_csv("copy.csv", index=False)
        printed = run("--delete-earlier")
        run("--delete-earlier", source="copy.csv", out="other.csv")
        return printed

    night(SURVEY)
    assert "which another input also uses" in night(SURVEY[:2])
    assert "deleted 1 earlier batch" in run("--delete-earlier")


def test_a_batch_that_another_input_uses_is_not_deleted(run, provider):
    SURVEY.to_csv("copy.csv", index=False)
    first = run("--json")["id"]
    run(source="copy.csv", out="other.csv")
    SURVEY[:2].to_csv("in.csv", index=False)
    assert "would delete nothing" in run("--delete-earlier", "--dry-run")
    assert f"kept {first}, which another input also uses" in run("--delete-earlier")
    run(source="copy.csv", out="other.csv")
    assert len(provider.requests) == 3
