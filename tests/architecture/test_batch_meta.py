"""`batch_meta.py` lists every key of a batch's metadata. mypy alone accepts a misspelt key in `get` and `in`."""

import ast

import msgspec
import pytest

from tests.architecture.modules import SOURCE
from wsaios.kernel.storage.batch_meta import BatchMeta
from wsaios.kernel.tasks.task import Batch

# In these, `meta` is what Celery, AWS or llama.cpp returns.
OTHER_META = ("engines/celery/", "engines/provider/response.py", "inference/openai/servers/server_software.py")
BUILDERS = {"meta", "_texts_meta"}


def is_meta(node):
    if isinstance(node, ast.Call):
        node = node.func
    name = getattr(node, "attr", None) or getattr(node, "id", "")
    return name == "meta" or name.endswith("_meta")


def key_nodes(node):
    """Return the expressions that this node uses as keys of some metadata."""
    match node:
        case ast.Call(func=ast.Attribute(value=mapping, attr="get" | "pop" | "setdefault")) if is_meta(mapping):
            return node.args[:1]
        case ast.Subscript(value=mapping) if is_meta(mapping):
            return [node.slice]
        case ast.Compare(ops=[ast.In() | ast.NotIn()], comparators=[mapping]) if is_meta(mapping):
            return [node.left]
        case ast.BinOp(left=mapping, right=ast.Dict(keys=keys)) if is_meta(mapping):
            return keys
        case ast.FunctionDef(name=name) if name in BUILDERS:
            return [key for inner in ast.walk(node) if isinstance(inner, ast.Dict) for key in inner.keys]
    return []


def used_keys(source):
    keys = (key for node in ast.walk(ast.parse(source)) for key in key_nodes(node))
    return {key.value for key in keys if isinstance(key, ast.Constant)}


def test_the_source_uses_only_listed_keys():
    unlisted = {}
    for path in (SOURCE / "wsaios").rglob("*.py"):
        name = path.relative_to(SOURCE / "wsaios").as_posix()
        source = path.read_text(encoding="utf-8")
        if "meta" not in source or name.startswith(OTHER_META):
            continue
        if keys := used_keys(source) - BatchMeta.__optional_keys__:
            unlisted[name] = keys
    assert unlisted == {}


@pytest.mark.parametrize(
    "source",
    [
        'batch.meta.get("resued", 0)',
        'meta.pop("resued", None)',
        'plan.meta().get("resued")',
        'self._meta["resued"]',
        '"resued" not in view.meta',
        'view.meta | {"resued": 1}',
        'def meta(self): return {**({"resued": 1} if self.is_set else {})}',
    ],
)
def test_a_misspelt_key_is_found(source):
    assert used_keys(source) == {"resued"}


@pytest.mark.parametrize("codec", [msgspec.json, msgspec.msgpack])
def test_unknown_keys_and_values_of_another_type_survive(codec):
    meta = {"of_a_later_release": [1], "name": 7}
    encoded = codec.encode(Batch(1, 0, "echo", "default", 0, meta=meta))
    assert codec.decode(encoded, type=Batch).meta == meta
