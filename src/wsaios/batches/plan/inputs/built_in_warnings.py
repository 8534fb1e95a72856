"""Warn of prompts or labels with which a built-in model would give poor results."""

import re
from collections.abc import Container, Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Final

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.splitter import Splitter
from wsaios.engines.invoke.handlers import Handler
from wsaios.inference.models import BuiltInHandler, open_model
from wsaios.inference.weights import BUILT_IN, classifier_of, may_be_on_server, other_model_hint
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import MissingExtra, ModelUnavailable
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.tables.source import InputTable

if TYPE_CHECKING:
    from wsaios.inference.minilm import MiniLm

_MAX_CHECKED_PARTS: Final = 1000
_WORD: Final = re.compile(r"[\u3040-\u9fff]{1,2}|[^\W\d\u3040-\u9fff]+")
"""A word. Chinese and Japanese have no spaces, so two of their characters count as one."""
_SENTIMENTS: Final = frozenset({"positive", "negative"})
_MAX_HEADING_WORDS: Final = 3
_MAX_WORDS_BEFORE_COLON: Final = 5
_REQUEST: Final = re.compile(
    r"\b(classify|categori[sz]e|choose|which|what is|(label|name|pick|give|assign|decide|determine|identify) th\w+)\b"
    r"|\bwhat\b.*\?|(?<![申邀聘])请(?![求假])|判断|哪",
    re.IGNORECASE,
)


def built_in_warnings(
    request: BatchRequest, handler: Handler, prompts: Prompts | None, declared: Container[str]
) -> Iterator[str]:
    """Yield the warnings for a batch whose first `handler` is a built-in model that chooses labels."""
    name = request.model or ""
    if not _is_built_in(request, declared) or prompts is None or prompts.labels is None:
        return
    template = prompts.template
    if template is not None and any(map(_is_instruction, template.literals)):
        columns = " ".join(f"{{{column}}}" for column in dict.fromkeys(template.columns))
        problem = f"{name} can't follow instructions, and putting one in the prompt makes its labels less accurate"
        yield f"warning: {problem}; send it only the text, with " + option("prompt", columns)
    if request.examples is None and _SENTIMENTS.issubset(map(str.casefold, prompts.labels)):
        problem = f"{name} sorts by topic, so without examples it often gets the sentiment wrong"
        remedy = f"use a language model, or give {classifier_of(name)} about 300 labelled rows with "
        yield f"warning: {problem}; {remedy}" + option("examples")
    # Examples tell labels apart, whatever their names are.
    if request.examples is None and (alike := _alike_labels(name, handler, prompts.labels)):
        hint = "" if all(map(str.isascii, alike)) else other_model_hint(name)
        remedy = "describe them in " + option("labels_file") + hint
        yield f"warning: {name} cannot tell the labels {listed(alike)} apart; " + remedy


def long_passage_warning(
    request: BatchRequest, handler: Handler, splitter: Splitter | None, table: InputTable, declared: Container[str]
) -> str | None:
    """Return a warning if a built-in model would embed only the start of some parts. A vector has no mark for that."""
    prompts = None if splitter is None else splitter.selection.prompts
    if splitter is None or prompts is None or not prompts.gives_vectors or not _is_built_in(request, declared):
        return None
    parts = islice((part for part in splitter.parts(table.rows()) if not part.failure), _MAX_CHECKED_PARTS)
    try:
        model = _model(request.model or "", handler)
        too_long = [model.is_too_long(splitter.template.render(part.values)) for part in parts]
    except MissingExtra, ModelUnavailable:  # only the machine of a running scheduler has the model
        return None
    if not any(too_long):
        return None
    checked = ("the first " if len(too_long) == _MAX_CHECKED_PARTS else "") + amount(len(too_long), "part")
    return f"warning: {model.name} embeds only the start of {sum(too_long):,} of {checked}; " + request.split_advice


def _is_built_in(request: BatchRequest, declared: Container[str]) -> bool:
    name = request.model or ""
    is_on_server = may_be_on_server(name) and request.base_url is not None
    return name in BUILT_IN and not is_on_server and name not in declared


def _model(name: str, handler: Handler) -> MiniLm:
    return handler.function.model if isinstance(handler.function, BuiltInHandler) else open_model(name)


def _is_instruction(text: str) -> bool:
    """Return whether the text between two placeholders is more than a heading such as ``Ticket:``."""
    max_words = _MAX_WORDS_BEFORE_COLON if text.rstrip().endswith(":") else _MAX_HEADING_WORDS
    return len(_WORD.findall(text)) > max_words or _REQUEST.search(text) is not None


def _alike_labels(name: str, handler: Handler, labels: Mapping[str, str]) -> list[str]:
    try:
        return _model(name, handler).alike_labels(labels)
    except MissingExtra, ModelUnavailable:  # only the machine of a running scheduler has the model
        return []
