"""Hooks of MkDocs, which build the site from the Markdown files as they are in the repository.

The site has the repository's layout, so every relative link works in both. Its navigation is that of docs/README.md.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from pymdownx.slugs import slugify

ROOT = Path(__file__).resolve().parent.parent
_TOP_PAGES = ("README.md", "README.zh-CN.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")
_ASSETS = ("copy_commands.js", "search_options.js", "site.css")
_KEYWORDS = {
    "docs/how-to/set-a-budget.md": ["budget"],
    "docs/how-to/retry-tasks.md": ["retry", "cancel", "progress"],
    "docs/how-to/label-rows.md": ["labels"],
    "docs/tutorials/label-a-spreadsheet.md": ["classify", "classification"],
    "docs/how-to/measure-accuracy.md": ["accuracy"],
    "docs/how-to/run-on-windows.md": ["Windows"],
}
"""The search puts these pages first for these words, which their titles lack or share with other pages."""
_LINK = re.compile(r"\[([^\]]*)\]\(([^)#\s:]+)(?:#[^)]*)?\)")
_FENCE = re.compile(r"^```(\w+) (.+)$", re.MULTILINE)


def on_config(config: MkDocsConfig) -> None:
    """Set the navigation, and make the anchors of headings as GitHub does."""
    config.nav = [{"Home": "README.md"}, *_navigation()]
    config.mdx_configs["toc"]["slugify"] = slugify(case="lower")


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Replace the files of docs/ with all our pages, what they link to, llms.txt and our assets."""
    pages = _pages()
    linked = {(page.parent / target).resolve() for page in pages for _, target in _LINK.findall(_read(page))}
    paths = sorted(path.relative_to(ROOT).as_posix() for path in {*pages, *linked} if path.is_file())
    ours = [File(path, str(ROOT), config.site_dir, use_directory_urls=False) for path in paths]
    theme = [file for file in files if file.src_dir != config.docs_dir]
    assets = [File.generated(config, name, content=_read(ROOT / "tools" / name)) for name in _ASSETS]
    index = File.generated(config, "llms.txt", content=_llms_txt(config))
    return Files([*theme, *ours, *assets, index])


def on_page_content(html: str, page: Page, **_: Any) -> str:
    """Give pages their keywords, and keep the decision records out of the search.

    The configuration reference ranks higher, because many of its keys are common words.
    """
    if keywords := _KEYWORDS.get(page.file.src_uri):
        page.meta["tags"] = keywords
    if page.file.src_uri == "docs/reference/configuration.md":
        page.meta["search"] = {"boost": 4}
    if page.file.src_uri.startswith("docs/adr/"):
        page.meta["search"] = {"exclude": True}
    return html


def on_page_markdown(markdown: str, **_: Any) -> str:
    """Remove the marks by which tests run a code block. A block that is a file gets its name as a title."""

    def fence(found: re.Match[str]) -> str:
        titles = [f' title="{mark.removeprefix("file=")}"' for mark in found[2].split() if mark.startswith("file=")]
        return f"```{found[1]}{''.join(titles)}"

    return _FENCE.sub(fence, markdown)


def on_post_build(config: MkDocsConfig) -> None:
    """Put each page's Markdown beside its HTML, for llms.txt."""
    for page in _pages():
        (Path(config.site_dir) / page.relative_to(ROOT)).write_text(_read(page), encoding="utf-8")


def _pages() -> list[Path]:
    return [*(ROOT / name for name in _TOP_PAGES), *sorted((ROOT / "docs").rglob("*.md"))]


def _read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def _contents() -> Iterator[tuple[tuple[str, ...], str, str]]:
    """Yield the headings, the title and the path of each page that docs/README.md lists."""
    headings: tuple[str, ...] = ()
    for line in _read(ROOT / "docs" / "README.md").splitlines():
        if line.startswith("##"):
            marks, _, text = line.partition(" ")
            headings = (*headings[: len(marks) - 2], text)
        for title, target in _LINK.findall(line) if headings else ():
            yield (
                headings,
                title[0].upper() + title[1:],
                (ROOT / "docs" / target).resolve().relative_to(ROOT).as_posix(),
            )


def _navigation() -> list[dict[str, Any]]:
    """Return the menu. Its titles are plain text, so they lose the marks of code."""
    navigation: list[dict[str, Any]] = []
    for headings, title, path in _contents():
        section = navigation
        for heading in headings:
            if not section or heading not in section[-1]:
                section.append({heading: []})
            section = section[-1][heading]
        section.append({title.replace("`", ""): path})
    return navigation


def _llms_txt(config: MkDocsConfig) -> str:
    """Return an index of the Markdown pages, in the format of llmstxt.org."""
    lines, last = [f"# {config.site_name}", "", f"> {config.site_description}", "", "- [Overview](README.md)"], None
    for headings, title, path in _contents():
        if headings != last:
            lines += ["", f"## {': '.join(headings)}", ""]
        lines.append(f"- [{title}]({path})")
        last = headings
    return "\n".join(lines) + "\n"
