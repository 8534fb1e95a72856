"""Load the rule files of a folder, and load each again when it changes."""

import asyncio
from pathlib import Path
from typing import Final

from wsaios.config.files.documents import read_document
from wsaios.definitions.workflow.finding import Findings
from wsaios.definitions.workflow.formats.yaml_text import read_yaml
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.components.rules import RuleEngine
from wsaios.sdk.embedded.folder_watcher import FolderWatch, is_definition

_MAX_BYTES: Final = 4 << 20


class RuleFolder:
    """Keeps an engine's rules equal to the files of one folder. An invalid file changes nothing, and is logged."""

    def __init__(self, folder: str | Path, rules: RuleEngine, log: Log) -> None:
        """Check that the folder exists.

        Raises:
            InputError: there is no such folder.
        """
        self._folder = Path(folder).absolute()
        if not self._folder.is_dir():
            raise InputError(str(folder), "", "there is no such folder")
        self._rules = rules
        self._log = log
        self._watch = FolderWatch(self._folder)
        self._loaded: dict[str, list[object]] = {}
        self._flaws: dict[str, str] = {}
        self._task: asyncio.Task[None] | None = None

    async def open(self) -> dict[str, str]:
        """Load the files and keep watching them. Return why it was not loaded, by the name of each invalid file."""
        try:
            # Start watching before the first scan, so that no change is missed between the two.
            await self._watch.open()
            await self._scan()
        except BaseException:
            await self._watch.close()
            raise
        self._task = asyncio.get_running_loop().create_task(self._follow(), name="wsaios-rules")
        return dict(self._flaws)

    async def close(self) -> None:
        """Stop watching, and remove the folder's rules."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        self._load({})

    async def _follow(self) -> None:
        try:
            while True:
                await self._watch.wait(retry_soon=str(self._folder) in self._flaws)
                await self._scan()
        except Exception as error:  # noqa: BLE001  # a background task must log any failure
            self._log.error("stopped watching a folder of rules", reason=f"{type(error).__name__}: {error}")
        finally:
            await self._watch.close()

    async def _scan(self) -> None:
        try:
            flaws = self._load(await asyncio.to_thread(self._read))
        except OSError as error:
            flaws = {str(self._folder): f"it cannot be read: {error}"}
        for file, flaw in flaws.items():
            if self._flaws.get(file) != flaw:
                self._log.warning("rules were not loaded; the earlier ones stay in use", file=file, reason=flaw)
        self._flaws = flaws

    def _read(self) -> dict[str, list[object] | str]:
        """Return the rules of each file, or why it cannot be parsed."""
        paths = sorted(self._folder.iterdir())
        return {path.name: _parsed(path) for path in paths if is_definition(path.name) and path.is_file()}

    def _load(self, files: dict[str, list[object] | str]) -> dict[str, str]:
        for file in self._loaded.keys() - files.keys():
            self._rules.replace(str(self._folder / file), [])
            del self._loaded[file]
        flaws: dict[str, str] = {}
        # A rule that has moved can be loaded only after its former file, so try the failed files a second time.
        for names in (files, flaws):
            for file in list(names):
                flaws[file] = self._load_file(file, files[file])
        return {file: flaw for file, flaw in flaws.items() if flaw}

    def _load_file(self, file: str, rules: list[object] | str) -> str:
        if isinstance(rules, str):
            return rules
        if self._loaded.get(file) != rules:
            try:
                self._rules.replace(str(self._folder / file), rules)
            except InvalidInput as error:
                return str(error)
            self._loaded[file] = rules
        return ""


def _parsed(path: Path) -> list[object] | str:
    try:
        text = read_document(path, path.name, _MAX_BYTES)
    except InputError as error:
        return str(error)
    findings = Findings()
    document = read_yaml(text, findings)
    for finding in findings:
        line = text.count("\n", 0, finding.offset) + 1
        return f"{'.'.join(map(str, finding.path)) or f'line {line}'}: {finding.message}"
    if not isinstance(document, dict) or list(document) != ["rules"] or not isinstance(document["rules"], list):
        return "the file must have the one key 'rules', with a list of rules"
    return list(document["rules"])
