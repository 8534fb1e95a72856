"""Find the record collections that the source code uses."""

import ast
import re
from functools import cache, reduce
from importlib import import_module
from pathlib import Path

import wsaios

_TAKES_A_COLLECTION = re.compile(r"Record(Change|s\w*)|(Get|Scan)Records|KeyRange|sibling|writing")
"""Every way to write records, and most ways to read them, have the collection among the first two arguments."""
_DESCRIBED = re.compile(r'^\w+: Final = "([\w.]+)"\n"""The (?:record )?collection ', re.MULTILINE)
"""A constant that says that it is one. It may reach those calls only through a variable."""


@cache
def collections_in_code():
    root = Path(wsaios.__file__).parent
    names = set()
    for path in root.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        names.update(_DESCRIBED.findall(source))
        if not re.search(rf"\b({_TAKES_A_COLLECTION.pattern})\(", source):
            continue
        module = ".".join(path.relative_to(root.parent).with_suffix("").parts)
        for call in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)):
            if _TAKES_A_COLLECTION.fullmatch(getattr(call.func, "attr", "") or getattr(call.func, "id", "")):
                constants = (_constant(module, argument) for argument in call.args[:2])
                names.update([value for value in constants if isinstance(value, str) and value][:1])
    return names


def _constant(module, node):
    if isinstance(node, ast.Constant):
        return node.value
    name = ast.unparse(node)
    if not re.fullmatch(r"(\w+\.)?_?[A-Z][A-Z_]*", name):
        return None
    return reduce(getattr, name.split("."), import_module(module))
