"""`map` keeps a row's result while its arguments and the function's code are unchanged, also within one process."""

import importlib
import os
import pickle
import sys
import traceback
from pathlib import Path
from types import ModuleType

import pytest

import wsaios
from wsaios.batches.map.kept_rows import MAX_CODE_FILES
from wsaios.kernel.errors import InvalidInput


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("WSAIOS_LEDGER", raising=False)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    yield
    for name in [name for name in sys.modules if name.startswith("kept_")]:
        del sys.modules[name]


def called_for(texts, body, names=(), **options):
    """Map a function that a notebook's cell defines, and return the rows for which it ran."""
    cell = {"__name__": "cell", "calls": [], "Path": Path, "importlib": importlib, "os": os, "traceback": traceback}
    cell.update(names)
    exec(f"def handler(text):\n    calls.append(text)\n    {body}", cell)  # noqa: S102
    rows = wsaios.map([{"text": text} for text in texts], handler=cell["handler"], quiet=True, **options)
    assert [row["error"] for row in rows] == [None] * len(texts)
    return "".join(sorted(cell["calls"]))


def write(name, text):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(text)
    importlib.invalidate_caches()


def test_equal_rows_match_by_count_and_fresh_runs_all():
    assert called_for("ab", "return text") == "ab"
    assert called_for("baac", "return text") == "ac"
    assert called_for("ca", "return text") == ""
    assert called_for("abd", "return text", fresh=True) == "abd"
    assert called_for("abe", "return text", reuse=False) == "abe"


async def test_a_failed_row_is_not_kept_and_its_retry_takes_the_result_of_a_later_call(capsys):
    def handler(text):
        calls.append(text)
        if calls == ["a"]:
            raise wsaios.GiveUp("not now")

    calls = []
    async with wsaios.Scheduler() as scheduler:
        for texts, options in [("ab", {}), ("abc", {}), ("ab", {"retry_failed": True})]:
            await scheduler.map([{"text": text} for text in texts], handler=handler, running=1, **options)

    assert calls == ["a", "b", "a", "c"]
    assert "reusing 1 row, running 2 rows" in capsys.readouterr().err


def test_kept_rows_pass_on_the_files_that_they_depend_on():
    body = "return Path('prompt.txt').read_text()"
    write("prompt.txt", "old")
    called_for("ab", body)
    assert called_for("a", body) == ""
    write("prompt.txt", "new")

    assert called_for("ac", body) == "ac"
    assert called_for("acd", body) == "d"


def test_a_file_that_an_earlier_call_has_cached_counts():
    body = "return text == 'a' and Path('prompt.txt').read_text()"
    write("prompt.txt", "old")
    called_for("a", body)
    called_for("b", body, fresh=True)
    write("prompt.txt", "new")

    assert called_for("b", body) == "b"
    assert called_for("b", body) == ""


@pytest.mark.parametrize(
    "name, body",
    [
        (".env", "Path('.env').read_text()"),
        ("site-packages/data.txt", "Path('site-packages/data.txt').read_text()"),
        ("../outside.txt", "Path('../outside.txt').read_text()"),
        ("wsaios.toml", "importlib.import_module('wsaios').Scheduler()"),
        ("shown.py", "Path('shown.py').read_text()"),
        ("cache.txt", "Path('cache.txt').read_text(); text == 'b' and Path('cache.txt').write_text('')"),
        ("cache.txt", "Path('cache.txt').read_text(); Path(text).touch(); os.replace(text, 'cache.txt')"),
    ],
)
def test_a_file_that_is_not_code_may_change(name, body):
    write(name, "# old")
    called_for("ab", body, running=1)
    write(name, "# new")

    assert called_for("abc", body) == "c"


def test_a_file_beside_the_program_counts_in_another_working_directory(monkeypatch):
    body = "return Path('../prompt.txt').read_text()"
    write("prompt.txt", "old")
    Path("elsewhere").mkdir()
    monkeypatch.chdir("elsewhere")
    called_for("a", body)
    write("../prompt.txt", "new")

    assert called_for("a", body) == "a"


@pytest.mark.skipif(sys.platform != "linux", reason="only there can a file's name be any bytes")
def test_a_file_name_that_is_not_unicode_does_not_break_the_batch():
    write(os.fsdecode(b"caf\xe9"), "old")

    assert called_for("a", r"return open(b'caf\xe9', 'rb').close()") == "a"


@pytest.mark.parametrize("prompt, called", [("old", ""), ("new", "a")])
def test_a_copy_of_the_project_goes_by_its_own_files(tmp_path, tmp_path_factory, monkeypatch, prompt, called):
    body = "return Path('prompt.txt').read_text()"
    ledger = str(tmp_path / "shared.db")
    write("prompt.txt", "old")
    called_for("a", body, ledger=ledger)
    write("prompt.txt", "edited in the original")
    monkeypatch.chdir(copy := tmp_path_factory.mktemp("copy"))
    monkeypatch.syspath_prepend(copy)
    write("prompt.txt", prompt)

    assert called_for("a", body, ledger=ledger) == called


def test_a_file_that_was_read_at_an_import_counts_as_edited_once_that_is_repeated():
    body = "return importlib.import_module('kept_words').WORD"
    write("kept_words.py", "import pathlib; WORD = pathlib.Path('word.txt').read_text()")
    write("word.txt", "old")
    called_for("a", body)
    write("word.txt", "new")
    assert called_for("a", body) == ""
    importlib.reload(sys.modules["kept_words"])

    assert called_for("a", body) == "a"
    assert called_for("a", body) == ""


def test_a_deleted_file_changes_nothing():
    body = "return text == 'a' and Path('prompt.txt').read_text()"
    write("prompt.txt", "old")
    called_for("a", body)
    Path("prompt.txt").unlink()

    assert called_for("ab", body) == "b"


def test_with_a_file_for_each_row_every_edit_is_noticed_and_no_row_runs_again_unasked():
    body = "return Path('data', text).read_text()"
    names = [f"{number:03} " for number in range(MAX_CODE_FILES + 20)]
    for name in [*names, "new"]:
        write(f"data/{name}", "old")
    called_for(names, body, running=1)
    assert called_for(names, body) == ""
    assert called_for([*names, "new"], body) == "new"
    with wsaios.Client() as client:
        client.delete_batch(client.batches()[-1].id)
    write(f"data/{names[-1]}", "new")

    with pytest.raises(InvalidInput, match=f"data/{names[-1]} changed .* resume=True .* fresh=True"):
        called_for([*names, "new"], body)
    assert called_for(names, body, resume=True) == ""
    assert called_for(names, body, fresh=True) == "".join(names)
    assert called_for(names[1:], body) == ""


def test_a_file_that_only_a_failed_row_has_read_counts():
    def handler(text):
        if text == "a":
            raise wsaios.GiveUp(Path("prompt.txt").read_text())
        calls.append(text)

    calls = []
    for prompt in ("old", "old", "new"):
        write("prompt.txt", prompt)
        wsaios.map([{"text": "a"}, {"text": "b"}], handler=handler, running=1, quiet=True)

    assert calls == ["b", "b"]


def template(word):
    jinja2 = pytest.importorskip("jinja2")
    write("mail.txt", word + " {{ text }}")
    return jinja2.Environment(loader=jinja2.FileSystemLoader("."), autoescape=True).get_template("mail.txt")


def settings(word):
    parser = importlib.import_module("configparser").ConfigParser()
    parser.read_string(f"[mail]\nword = {word}")
    return pickle.loads(pickle.dumps(parser))


@pytest.mark.parametrize("load, used", [(template, "loaded.render(text=text)"), (settings, "loaded['mail']['word']")])
def test_a_file_that_the_script_has_loaded_into_an_object_counts(load, used):
    def run(texts, word, **options):
        return called_for(texts, f"return {used}", {"loaded": load(word)}, **options)

    assert run("a", "old") == "a"
    assert run("ab", "old") == "b"

    for texts in ("ab", "abc"):
        with pytest.raises(InvalidInput, match=r"the state of the (Template|ConfigParser) used by .* fresh=True"):
            run(texts, "new")
    assert run("abc", "new", resume=True) == "c"
    assert run("abc", "newer", fresh=True) == "abc"
    assert run("abcd", "newer") == "d"


@pytest.mark.parametrize(
    "module, call",
    [("random", "Random()"), ("threading", "Lock()"), ("logging", "getLogger('kept')"), ("os", "environ")],
)
def test_an_object_without_lasting_state_changes_nothing(monkeypatch, module, call):
    def run(texts):
        monkeypatch.setenv("KEPT", texts)
        return called_for(texts, "return bool(used)", {"used": eval(call, vars(importlib.import_module(module)))})  # noqa: S307

    run("a")

    assert run("ab") == "b"


def test_a_new_login_changes_nothing():
    def run(texts):
        session = pytest.importorskip("requests").Session()
        session.cookies.set("login", texts)
        return called_for(texts, "return bool(session)", {"session": session})

    run("a")

    assert run("ab") == "b"


@pytest.mark.slow
def test_a_model_that_is_fitted_again_counts_by_what_it_has_learnt():
    feature_extraction = pytest.importorskip("sklearn.feature_extraction.text")
    fitted = [feature_extraction.CountVectorizer(stop_words=["the"]).fit([text]) for text in ("cat", "cat", "dog")]
    body = "return model.transform([text]).nnz"
    called_for("a", body, {"model": fitted[0]})

    assert called_for("ab", body, {"model": fitted[1]}) == "b"
    with pytest.raises(InvalidInput, match="the state of the CountVectorizer"):
        called_for("ab", body, {"model": fitted[2]})


MODELS = """
import pydantic
type Names = list[str]
class Item(pydantic.BaseModel):
    names: Names = pydantic.Field(default=[], description=DESCRIPTION)
ITEMS = pydantic.TypeAdapter(list[Item])
"""


def models(description, header=""):
    module = sys.modules["kept_cell"] = ModuleType("kept_cell")
    module.DESCRIPTION = description
    exec(header + MODELS, vars(module))  # noqa: S102
    return vars(module)


@pytest.mark.parametrize("body", ["item = Item(); item.names = [text]", "return ITEMS.validate_json('[]')"])
def test_a_pydantic_model_that_is_defined_again_changes_nothing(body):
    first = models("old")
    called_for("a", body, first)

    assert called_for("ab", body, first) == "b"
    assert called_for("abc", body, models("old", "# on another line\n")) == "c"


@pytest.mark.parametrize("header", ["", "from __future__ import annotations"])
def test_the_fields_of_a_pydantic_model_count(header):
    body = "return Item.model_json_schema()"
    called_for("a", body, models("old", header))

    assert called_for("a", body, models("old", header)) == ""
    assert called_for("a", body, models("new", header)) == "a"


def test_reading_the_state_of_an_object_changes_no_class():
    module = sys.modules["kept_cell"] = ModuleType("kept_cell")
    exec("import collections\nclass Step:\n    size: int\nSTEPS = collections.UserList([Step()])", vars(module))  # noqa: S102
    called_for("a", "return isinstance(STEPS[0], Step)", vars(module))

    assert called_for("ab", "return isinstance(STEPS[0], Step)", vars(module)) == "b"


def test_what_the_function_does_to_an_object_changes_nothing():
    names = {"log": importlib.import_module("io").StringIO()}
    called_for("a", "return log.write(text)", names)
    called_for("ab", "return log.write(text)", names)

    assert called_for("abc", "return log.write(text)", names) == "c"


HELPER = """
import dataclasses, json, pathlib, time
WORD = pathlib.Path("word.txt").read_text()
UNUSED = time.time_ns()
CACHE = {}

@dataclasses.dataclass
class Settings:
    word: str

SETTINGS = Settings(WORD)

def build(text):
    CACHE[text] = WORD
    return text + WORD
"""


@pytest.mark.parametrize("used", ["words.WORD", "words.SETTINGS.word", "words.build(text)", "outer.relay(text)"])
def test_what_a_module_has_read_before_anything_watched_it_counts(used):
    def run(texts, word):
        write("word.txt", word)
        # Unlike an import, this is hidden from the audit hook that earlier tests have installed.
        modules = {name: ModuleType(f"kept_{name}") for name in ("words", "outer")}
        for module in modules.values():
            module.__file__ = str(Path(f"{module.__name__}.py").absolute())
            sys.modules[module.__name__] = module
            exec(Path(module.__file__).read_text(), vars(module))  # noqa: S102
        return called_for(texts, f"return {used}", modules)

    write("kept_words.py", HELPER)
    write("kept_outer.py", "import kept_words\ndef relay(text): return kept_words.build(text)")
    assert run("a", "old") == "a"
    assert run("ab", "old") == "b"
    assert run("ab", "new") == "ab"
    assert run("abc", "newer") == "abc"


@pytest.mark.parametrize("body", ["import kept_words", "importlib.import_module('kept_words')"])
def test_an_edited_module_runs_the_rows_again_once_it_is_reloaded(body):
    write("kept_words.py", "WORD = 'old'")
    called_for("a", body)
    write("kept_words.py", "WORD = 'new'")
    called_for("a", body)
    importlib.reload(sys.modules["kept_words"])

    assert called_for("a", body) == "a"
    assert called_for("ab", body) == "b"
