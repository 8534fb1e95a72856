"""Definitions and configuration as people save them are read, or refused with the cause."""

import pytest

from wsaios.config.file import read_config
from wsaios.config.files.schema_file import read_schema
from wsaios.kernel.errors import InputError, InvalidDefinition
from wsaios.sdk.workflows import read_plan

FLOW = "name: t\nsteps:\n  - id: a\n    handler: m:f\n    args:\n      v: {}\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_a_workflow_in_any_unicode_encoding_is_read(tmp_path, encoding):
    (tmp_path / "f.yaml").write_bytes(FLOW.format("你好").replace("\n", "\r\n").encode(encoding))
    assert read_plan(tmp_path / "f.yaml").steps[0].args == {"v": "你好"}


@pytest.mark.parametrize(
    "name, data, cause",
    [
        ("f.yaml", FLOW.format("你好").encode("gbk"), "is not valid UTF-8; save the file as UTF-8"),
        ("f.yaml", FLOW.format("Général").encode("cp1252"), "is not valid UTF-8"),
        ("f.yaml", b"steps:\n\t- id: a", "a tab is used"),
        ("f.yaml", b"steps:\n  - id: a\n\thandler: b", "a tab is used"),
        ("f.yaml", FLOW.format("Translate: good morning").encode(), "contains ': ' .* needs quotes"),
        ("f.yaml", FLOW.format("${a ? b : c}").encode(), "contains ': ' .* needs quotes"),
        ("f.yaml", FLOW.format("{x: ${input.a}}").encode(), r"contains \$\{ … \} needs quotes"),
        ("f.yaml", FLOW.format('"a" or b').encode(), "starts with a quote"),
        ("f.yaml", FLOW.format("@all").encode(), "starts with '@' needs quotes"),
        ("f.yaml", FLOW.format(r'"C:\data"').encode(), "backslash"),
        ("f.yaml", FLOW.format('"open').encode(), "a quote is not closed"),
        ("f.yaml", b"a:\n    b: 1\n  c: 2", "indentation"),
        ("f.yaml", b"[" * 100_000, "nested more than"),
        ("f.json", b'{"steps": [1,\n]}', "1:13: .*trailing comma"),
        ("f.json", b'{"a": 1 // one\n}', "no comments"),
        ("f.json", b"{'a': 1}", "double quotes"),
        ("f.json", b"[" * 100_000, "nested too deeply"),
        ("f.json", b'{"name":"t","input":{"a":' + b'{"items":' * 400 + b"{}" + b"}" * 401 + b',"steps":[]}', "nested"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_workflow_that_cannot_be_read_is_refused_with_the_cause(tmp_path, name, data, cause):
    (tmp_path / name).write_bytes(data)
    with pytest.raises(InvalidDefinition, match=cause):
        read_plan(tmp_path / name)


@pytest.mark.parametrize(
    "start, repeats, cause", [(b"[", 100_000, "nested too deeply"), (b" ", 17 << 20, "larger than 16 MiB")]
)
def test_an_extreme_configuration_is_refused(tmp_path, start, repeats, cause):
    (tmp_path / "wsaios.toml").write_bytes(b"a = " + start * repeats)
    with pytest.raises(InputError, match=cause):
        read_config(None, tmp_path)


@pytest.mark.parametrize(
    "text, cause",
    [
        ('{"type": "object",\n "required": ["a",]}', "line 2.*trailing comma"),
        ('{"items":' * 300 + "{}" + "}" * 300, "nested more than 100 levels"),
        ("[" * 100_000, "nested too deeply"),
    ],
    ids=["comma", "deep", "deeper"],
)
def test_a_schema_that_cannot_be_read_is_refused_with_the_cause(tmp_path, text, cause):
    (tmp_path / "schema.json").write_text(text, encoding="utf-16")
    with pytest.raises(InputError, match=cause):
        read_schema("schema.json", tmp_path)
