"""Generate the page of extras from the "Adds:" comments in pyproject.toml."""

import re
import tomllib
from pathlib import Path

from packaging.requirements import Requirement

PYPROJECT = Path(__file__).resolve().parent.parent / "pyproject.toml"
DESCRIPTION = re.compile(r"^# Adds: (?P<text>.+)\n(?P<name>[\w-]+) = \[", re.MULTILINE)
FOR_CONTRIBUTORS = frozenset({"quick", "test-fast", "test", "dev"})
INTRODUCTION = """\
# Extras

Extras add optional features when you [install WSAIOS](../how-to/choose-a-provider.md):

```console
$ pip install ".[documents,schema]"
```

The `all` extra installs everything in the first table. It needs recent versions of FastAPI, Celery and protobuf, so in
an existing application, install only the extras that you use.
"""


def page() -> str:
    """Describe each extra for users. Raise ValueError if one has no description."""
    source = PYPROJECT.read_text(encoding="utf-8")
    extras = tomllib.loads(source)["project"]["optional-dependencies"]
    descriptions = {match["name"]: match["text"] for match in DESCRIPTION.finditer(source)}
    names = extras.keys() - FOR_CONTRIBUTORS - {"all"}
    if missing := sorted(names - descriptions.keys()):
        raise ValueError(f'put an "# Adds: …" comment above these extras in pyproject.toml: {", ".join(missing)}')
    in_all = Requirement(extras["all"][0]).extras
    included = _table(names & in_all, descriptions)
    separate = _table(names - in_all, descriptions)
    return f"{INTRODUCTION}\n{included}\nThese are not part of `all`:\n\n{separate}"


def _table(names: set[str], descriptions: dict[str, str]) -> str:
    rows = [f"| `{name}` | {descriptions[name]} |" for name in sorted(names)]
    return "\n".join(["| extra | adds |", "|---|---|", *rows]) + "\n"
