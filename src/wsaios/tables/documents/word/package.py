"""Open the XML parts of a Word document, and read their elements in both the transitional and the strict format."""

import posixpath
import zipfile
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import unquote

from lxml import etree

from wsaios.kernel.errors import InputError
from wsaios.tables.documents.document import check_size

MAX_NODES: Final = 12_000_000
"""The limit on the nodes of lxml's trees, of about 128 bytes each. A table of 64 MiB has 8 million."""
Element = Any
"""An element of lxml, which has no type annotations."""
_OFF: Final = frozenset({"0", "false", "off"})


class Package:
    """The parts of one document. Raises `InputError` if it is too large.

    Attributes:
        main: The root of the document itself.
    """

    def __init__(self, archive: zipfile.ZipFile, name: str) -> None:
        check_size(sum(member.file_size for member in archive.infolist()), name)
        self._archive = archive
        self._name = name
        self._nodes = 0
        self._paths = {path.lower(): path for path in archive.namelist()}
        main_path = next((path for _, kind, path in self._relationships("") if kind == "officeDocument"), None)
        if main_path is None:
            raise ValueError("it has no main part")
        self.main = self._parsed(main_path)
        self._related = list(self._relationships(main_path))

    def related(self, *kinds: str) -> Iterator[Element]:
        """Yield the roots of the document's parts of these kinds, such as ``styles``."""
        return (self._parsed(path) for _, kind, path in self._related if kind in kinds)

    def linked(self, link: str) -> Element | None:
        """Return the root of the part that the document refers to by this id, or None."""
        return next((self._parsed(path) for own, _, path in self._related if own == link), None)

    def _relationships(self, source: str) -> Iterator[tuple[str, str, str]]:
        """Yield the id, the kind and the path of each part that the part at `source` refers to."""
        folder, name = posixpath.split(source)
        listing = self._paths.get(posixpath.join(folder, "_rels", f"{name}.rels").lower())
        if listing is not None:
            for link in self._parsed(listing):
                target = posixpath.normpath(posixpath.join(folder, link.get("Target", ""))).lstrip("/").lower()
                if path := self._paths.get(target) or self._paths.get(unquote(target)):
                    yield link.get("Id", ""), link.get("Type", "").rpartition("/")[2], path

    def _parsed(self, path: str) -> Element:
        data = self._archive.read(path)
        self._nodes += _count_nodes(data)
        if self._nodes > MAX_NODES:
            raise InputError(self._name, "", "the document has too many tags and attributes to read; divide the file")
        return etree.fromstring(data, etree.XMLParser(remove_blank_text=True, resolve_entities=False))


def _count_nodes(xml: bytes) -> int:
    """Estimate the nodes of a tree: one for each element and each text, and two for each attribute."""
    tags = xml.count(b"<")
    elements = tags - xml.count(b"</")
    texts = tags - xml.count(b"><")
    attributes = xml.count(b'="') + xml.count(b"='")
    return elements + texts + 2 * attributes


def tag_of(element: Element) -> str:
    """Return an element's name without its namespace."""
    return str(element.tag).rpartition("}")[2]


def child_of(element: Element | None, *path: str) -> Element | None:
    """Return the first element at a path of names, or None."""
    for name in path:
        if element is None:
            break
        element = next(element.iterchildren(f"{{*}}{name}"), None)
    return element


def attribute(element: Element | None, name: str = "val") -> str | None:
    """Return the value of an attribute in any namespace, or None."""
    pairs = () if element is None else element.items()
    return next((str(value) for key, value in pairs if key.rpartition("}")[2] == name), None)


def number_of(element: Element | None, default: int, name: str = "val") -> int:
    """Return the value of an attribute as a whole number."""
    try:
        return int(attribute(element, name) or "")
    except ValueError:
        return default


def is_on(switch: Element | None) -> bool:
    """Return whether a property such as ``strike`` is present and not turned off."""
    return switch is not None and attribute(switch) not in _OFF
