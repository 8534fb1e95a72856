"""The environment in which the manual's examples are started and killed."""

import os

from tests.acceptance.docs.documents import ROOT


def environment() -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("WSAIOS_")}
    return kept | {"PYTHONPATH": str(ROOT / "src")}
