"""Where the package lies and which modules it has, found without importing any."""

from __future__ import annotations

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src"
OTHER_SYSTEM = "posix" if sys.platform == "win32" else "windows"
NEEDS_TORCH = re.compile(r"^(import|from) (torch|transformers|sentence_transformers)\b", re.MULTILINE)


def module_names(source: Path = SOURCE) -> list[str]:
    """Return this system's modules, except those that only workers of local models import: torch loads slowly."""
    names = []
    for path in sorted((source / "wsaios").rglob("*.py")):
        if path.parent == source / "wsaios" / "system" / OTHER_SYSTEM:
            continue
        if NEEDS_TORCH.search(path.read_text(encoding="utf-8")):
            continue
        parts = path.relative_to(source).with_suffix("").parts
        names.append(".".join(parts[:-1] if parts[-1] == "__init__" else parts))
    return names
