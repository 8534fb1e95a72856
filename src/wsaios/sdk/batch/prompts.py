"""The prompt options of a ``batch run``, and the preview that ``--dry-run`` prints."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.planning.inputs.prompts import Prompts
from wsaios.planning.inputs.template import Template
from wsaios.planning.model_inputs import estimate_tokens, model_input, parse_params
from wsaios.sdk.batch.input_file import is_text
from wsaios.sdk.models.handler import ServedModel

_SHOWN_ROWS: Final = 3


class PromptOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The values of ``--prompt``, ``--prompt-file``, ``--system`` and ``--param``."""

    template: str | None = None
    file: str | None = None
    system: str | None = None
    params: tuple[str, ...] = ()

    @property
    def given(self) -> dict[str, str]:
        """The text of each option that is set, by flag."""
        params = " ".join(self.params) if self.params else None
        every = {"--prompt": self.template, "--prompt-file": self.file, "--system": self.system, "--param": params}
        return {flag: text for flag, text in every.items() if text is not None}


class Preview(msgspec.Struct, frozen=True):
    """What a batch would send to its model.

    Attributes:
        first: The `messages` and `params` of the first rows.
        estimated_input_tokens: An estimate from the number of characters in all rows.
        max_output_tokens: The sum of the rows' token limits; None if there is no limit.
    """

    rows: int
    first: list[dict[str, Any]]
    estimated_input_tokens: int
    max_output_tokens: int | None


def prompts_of(options: PromptOptions, model: ServedModel | None, folder: Path, *, mapped: bool) -> Prompts | None:
    """Return how rows become arguments for `model`, which is None for a built-in one; None to pass them unchanged.

    Raises:
        InvalidInput: names the option that is invalid or does not apply to this model.
    """
    for flag, text in options.given.items():
        if not is_text(text):
            raise InvalidInput(flag, "is not valid UTF-8")
    template = _template(options, folder)
    if template is not None and mapped:
        raise InvalidInput("--map", "cannot be combined with a template, whose placeholders name the columns")
    embeds = model is None or model.embeds
    if embeds and options.system is not None:
        raise InvalidInput("--system", "an embedding model takes no system text")
    if model is None:
        if options.params:
            raise InvalidInput("--param", "the built-in model takes no parameters")
        return None if template is None else Prompts(embeds=True, template=template)
    shared: dict[str, Any] = {} if options.system is None else {"system": options.system}
    if options.params:
        shared["params"] = parse_params(options.params)
    return Prompts(embeds, template, shared)


def preview(rows: Iterable[Mapping[str, object]], model: ServedModel | None) -> Preview:
    """Render every row's arguments for `model` (None for a built-in one), without calling it."""
    first: list[dict[str, Any]] = []
    count = tokens = 0
    limit = None
    for row in rows:
        given = model_input(row, embeds=True, system=None, params={}) if model is None else model.input_of(row)
        count += 1
        tokens += estimate_tokens(given)
        limit = given.params.get("max_completion_tokens", given.params.get("max_tokens"))
        if count <= _SHOWN_ROWS:
            first.append({"messages": given.messages, "params": given.params})
    return Preview(count, first, tokens, limit * count if isinstance(limit, int) and limit > 0 else None)


def _template(options: PromptOptions, folder: Path) -> Template | None:
    if options.file is None:
        return None if options.template is None else Template.parse(options.template, "--prompt")
    if options.template is not None:
        raise InvalidInput("--prompt-file", "give either --prompt or --prompt-file")
    try:
        text = (folder / options.file).read_text(encoding="utf-8-sig")
    except OSError as error:
        raise InputError(options.file, "", f"cannot be read: {error.strerror or error}") from None
    except UnicodeDecodeError:
        raise InputError(options.file, "", "is not valid UTF-8; save the file as UTF-8") from None
    # Editors end a file with a line break that is not meant as part of the prompt.
    return Template.parse(text.removesuffix("\n"), "--prompt-file")
