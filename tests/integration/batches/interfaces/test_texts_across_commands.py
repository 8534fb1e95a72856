"""After a reader has changed, a batch and a workflow take each other's answers, and only for the same request."""

import json
import secrets
import sys
from pathlib import Path

import pytest

import wsaios
from tests.doubles.readers import swap_pdf_reader, write_pdfs
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING

OLD = ["Read old a", "Read old b"]
NEW = ["Read new a", "Read new b"]
TEMPLATE = {"prompt": "Read {text}"}
EXPRESSION = {"prompt": "Read ${item.text}"}
ARGUMENTS = {"args": {"prompt": "Read ${item.text}"}}


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("wsaios.toml").write_text(CONFIG.replace(f"running = {RUNNING}", "running = 1"))
    write_pdfs("a", "b")
    swap_pdf_reader(monkeypatch, "old")


def upgrade(monkeypatch):
    swap_pdf_reader(monkeypatch, "new")


def batch(**options):
    return [row["text"] for row in wsaios.map("in", model="chat", quiet=True, **(TEMPLATE | options))]


def define(name, steps, **inputs):
    Path(f"{name}.json").write_text(json.dumps({"name": name, "reuse": True, "input": inputs, "steps": steps}))
    return f"{name}.json"


def workflow(name, question=TEMPLATE, input_name="rows"):
    """Define a workflow that asks about each document, and return the words of its command."""
    step = {"id": "ask", "model": "chat", "foreach": f"input.{input_name}", **question}
    file = define(name, [step], **{input_name: {"type": "array"}})
    return "workflow", "run", file, "--input-file", f"{input_name}=in"


@pytest.mark.parametrize("question", [TEMPLATE, EXPRESSION, ARGUMENTS])
def test_a_workflow_keeps_the_texts_that_a_batch_has_paid_for(command, provider, monkeypatch, question):
    batch()
    upgrade(monkeypatch)
    write_pdfs("c")
    assert "keeps its earlier texts for 2 documents" in command(*workflow("flow", question))
    assert provider.prompts == ["Read new c", *OLD]


@pytest.mark.parametrize("question", [TEMPLATE, EXPRESSION, ARGUMENTS])
def test_a_batch_keeps_the_texts_that_a_workflow_has_paid_for(command, provider, monkeypatch, question):
    command(*workflow("flow", question))
    upgrade(monkeypatch)
    write_pdfs("c")
    assert batch() == ["old a", "old b", "new c"]
    assert provider.prompts == ["Read new c", *OLD]


def test_a_workflow_keeps_its_texts_under_new_names(command, provider, monkeypatch):
    command(*workflow("before"))
    upgrade(monkeypatch)
    command(*workflow("after", input_name="letters"))
    assert provider.prompts == OLD
    command(*workflow("after", input_name="letters"), "--reread")
    assert provider.prompts == NEW + OLD


@pytest.mark.slow
@pytest.mark.parametrize("ledger", ["postgres", "server"])
@pytest.mark.regression
def test_both_commands_find_each_others_texts_on_other_ledgers(command, provider, monkeypatch, request, ledger):
    if ledger == "postgres":
        monkeypatch.setenv("WSAIOS_LEDGER", request.getfixturevalue("postgres").fresh())
    else:
        server = request.getfixturevalue("server")
        monkeypatch.setenv("WSAIOS_LEDGER", server.url)
        monkeypatch.setenv("WSAIOS_API_KEY", server.new_key(secrets.token_hex(8), "submitter"))
    batch()
    command(*workflow("other", {"prompt": "Sum up {text}"}))
    upgrade(monkeypatch)
    command(*workflow("flow"))
    batch(prompt="Sum up {text}")
    assert provider.prompts == [*OLD, "Sum up old a", "Sum up old b"]


@pytest.mark.parametrize(
    "change", [{"system": "Be brief."}, {"params": {"temperature": 1}}, {"prompt": "Read {text}!"}]
)
def test_another_question_gets_todays_text_in_both_commands(command, monkeypatch, change):
    batch()
    command(*workflow("before"))
    upgrade(monkeypatch)
    assert "earlier text" not in command(*workflow("after", TEMPLATE | change), "--detach")
    assert batch(**change) == ["new a", "new b"]


def test_another_model_under_the_same_name_gets_todays_text(command, provider, monkeypatch):
    batch()
    upgrade(monkeypatch)
    config = Path("wsaios.toml")
    config.write_text(config.read_text().replace("[models.chat]", '[models.chat]\nsystem = "Be brief."'))
    command(*workflow("flow"))
    assert provider.prompts == NEW + OLD


def test_todays_text_is_used_once_it_has_an_answer(command, provider, monkeypatch):
    batch()
    upgrade(monkeypatch)
    command(*workflow("first"), "--reread")
    assert "earlier text" not in command(*workflow("second"))
    assert provider.prompts == NEW + OLD


@pytest.mark.slow
@pytest.mark.parametrize("verb, bought", [("Read", OLD), ("Check", ["Check new a", "Check new b", *OLD])])
@pytest.mark.regression
def test_a_renamed_workflow_keeps_the_texts_of_its_children(command, provider, monkeypatch, verb, bought):
    text = {"type": "string"}
    ask = {"id": "ask", "model": "chat", "args": {"prompt": "${input.prompt}"}}
    command("workflow", "publish", define("child", [ask], prompt=text))
    step = {
        "id": "each",
        "workflow": "child",
        "foreach": "input.rows",
        "args": {"prompt": "${input.verb} ${item.text}"},
    }
    for name, given in (("before", "Read"), ("after", verb)):
        file = define(name, [step], rows={"type": "array"}, verb=text)
        command("workflow", "run", file, "--input-file", "rows=in", "--input", f"verb={given}")
        upgrade(monkeypatch)
    assert provider.prompts == bought


def workflow_with_child(command, name="flow"):
    """Define a workflow whose child asks about one document, and return the words of its command."""
    ask = {"id": "ask", "model": "chat", "args": {"prompt": "Read ${input.text}"}}
    command("workflow", "publish", define("child", [ask], text={"type": "string"}))
    each = {"id": "each", "workflow": "child", "foreach": "input.rows", "args": {"text": "${item.text}"}}
    return "workflow", "run", define(name, [each], rows={"type": "array"}), "--input-file", "rows=in"


def test_a_batch_keeps_the_texts_that_child_workflows_have_paid_for(command, provider, monkeypatch):
    command(*workflow_with_child(command))
    upgrade(monkeypatch)
    assert batch() == ["old a", "old b"]
    assert provider.prompts == OLD


def test_child_workflows_keep_the_texts_that_a_batch_has_paid_for(command, provider, monkeypatch):
    batch()
    upgrade(monkeypatch)
    write_pdfs("c")
    command(*workflow_with_child(command))
    assert provider.prompts == ["Read new c", *OLD]


def test_a_renamed_workflow_gets_todays_texts_if_its_childs_model_has_changed(command, provider, monkeypatch):
    command(*workflow_with_child(command, "before"))
    upgrade(monkeypatch)
    config = Path("wsaios.toml")
    config.write_text(config.read_text().replace("[models.chat]", '[models.chat]\nsystem = "Be brief."'))
    command(*workflow_with_child(command, "after"))
    assert provider.prompts == NEW + OLD


def test_a_step_that_selects_documents_keeps_the_texts_that_a_batch_has_paid_for(command, provider, monkeypatch):
    batch()
    upgrade(monkeypatch)
    write_pdfs("c")
    command(*workflow("flow", TEMPLATE | {"foreach": "input.rows.filter(row, !row.path.endsWith('a.pdf'))"}))
    assert provider.prompts == ["Read new c", *OLD]


def test_a_renamed_workflow_keeps_the_texts_of_a_step_that_reads_another(command, provider, monkeypatch):
    verb = {"id": "verb", "command": [sys.executable, "-c", "print(end='Read')"]}
    prompt = {"prompt": "${steps.verb.result.stdout} ${item.text}"}
    ask = {"id": "ask", "model": "chat", "foreach": "input.rows", "depends_on": ["verb"], "args": prompt}
    for name in ("before", "after"):
        command("workflow", "run", define(name, [verb, ask], rows={"type": "array"}), "--input-file", "rows=in")
        upgrade(monkeypatch)
    assert provider.prompts == OLD
