"""Recognize the scripts and styles that a browser saves in a folder beside a web page."""

import re
from collections.abc import Sequence
from typing import Final

from wsaios.tables.documents.reading import HTML_SUFFIXES, suffix_of

# The folder has the page's name, and the word for "files" in the browser's language.
_FOLDER_END: Final = re.compile(
    r"[_.-](?:files?|dateien|fichiers|archivos|arquivos|ficheiros|bestanden|filer|pliki|soubory|tiedostot|dosyalar)/",
    re.IGNORECASE,
)
# Chrome adds a word such as ``.download`` to the name of a script, and a font's style sheet has no extension.
_SCRIPT_OR_STYLE: Final = re.compile(
    r"(?:\.(?:m?js|css)(?:\(\d+\))?(?:\.\w+)?|/(?:js|css2?)(?:\(\d+\))?)$", re.IGNORECASE
)


def page_files(names: Sequence[str]) -> set[str]:
    """Return those of the files that are a script or a style in the folder of a page that is also among them."""
    candidates = [name for name in names if _SCRIPT_OR_STYLE.search(name)]
    if not candidates:
        return set()
    pages = {name.rpartition(".")[0] for name in names if suffix_of(name) in HTML_SUFFIXES}
    return {name for name in candidates if any(name[: end.start()] in pages for end in _FOLDER_END.finditer(name))}
