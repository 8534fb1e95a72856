"""The options of a comparison, and the batch request of each of its candidates."""

import os
from collections.abc import Container, Iterator, Mapping
from itertools import product
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from wsaios.batches.map.options import MapCall, parse
from wsaios.batches.plan.options.text_forms import parse_price
from wsaios.config.file import read_config
from wsaios.definitions.batch_options import Rule, check_options, number, text
from wsaios.inference.weights import names_built_in
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.sdk.compare.shared_options import FOR_FULL_RUN
from wsaios.tables.files.opening import Named, names_of
from wsaios.tables.input_file import STANDARD_INPUT

_ONLY_COMPARING: Final = ("expect", "expect_file", "folds", "sample", "max_cost", "retry_failed", "quiet")
_VARYING: Final = ("model", "prompt", "prompt_file", "price")
_NOT_FOR_BUILT_IN: Final = ("system", "params", "rpm", "tpm", "request_timeout_s", "max_cost")
"""The options that only the other models get, if the built-in one is compared with them."""
_SAMPLE: Final = 2000
_UNGRADED_SAMPLE: Final = 200


class CompareOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options that `map` does not have."""

    tolerance: Annotated[float, Rule(number(0, 0.5))] = 0.03
    confidence: Annotated[float, Rule(number(0.5, 0.9999))] = 0.95
    out: Annotated[str | None, Rule(text)] = None
    report: Annotated[str | None, Rule(text)] = None
    overwrite: bool = False


class Candidate(msgspec.Struct, frozen=True):
    """A model with a prompt. `options` are those of `map` for its full run, and `call` runs its sample."""

    name: str
    options: dict[str, Any]
    call: MapCall
    is_built_in: bool = False


def parse_comparison(source: Named, options: Mapping[str, Any]) -> tuple[CompareOptions, list[Candidate]]:
    """Return the options, and a candidate for each combination of a model and a prompt. None counts as not given.

    Raises:
        InvalidInput: names an option that is unknown, has an invalid value or would have no effect.
    """
    given = {name: _plain(value) for name, value in options.items() if value is not None}
    for name in given.keys() - {*FOR_FULL_RUN, *_ONLY_COMPARING, *_VARYING, *CompareOptions.__struct_fields__}:
        raise InvalidInput(option(name), "compare has no such option", code="unknown_option")
    if STANDARD_INPUT in names_of(source):
        raise InvalidInput("standard input", "a comparison reads its input in every round; save it as a file")
    grades = "expect" in given or "expect_file" in given or "folds" in given
    if not grades:
        for name in given.keys() & {"tolerance", "confidence"}:
            raise InvalidInput(option(name), "applies only with " + option("expect"), code="no_effect")
    own = CompareOptions(**check_options(given, CompareOptions))
    models = _models(given)
    prompts = [{name: _plain(prompt)} for name in ("prompt", "prompt_file") for prompt in _each(given, name)] or [{}]
    if len(models) * len(prompts) <= 1:
        reason = "pass at least two models, or a model and two prompts; to try one, use " + option("sample")
        raise InvalidInput(option("model"), reason + " of a batch")
    shared = {name: given[name] for name in FOR_FULL_RUN if given.get(name, False) is not False and name != "base_url"}
    if "validate" in given:
        shared["validate"] = given["validate"]  # False differs from leaving it out
    if "expect_file" in given:
        # The file may be in the input's folder, from which only this option leaves it out.
        shared |= {name: given[name] for name in ("expect_file", "expect") if name in given}
    sampling = {"sample": _SAMPLE if grades else _UNGRADED_SAMPLE}
    sampling |= {name: given[name] for name in _ONLY_COMPARING if name in given}
    candidates = []
    for model, (place, prompt) in product(models, enumerate(prompts, 1)):
        name = model["model"] + (f", prompt {place}" if len(prompts) > 1 else "")
        full = model | prompt | shared
        is_built_in = _is_built_in(model["model"], given)
        omitted = _NOT_FOR_BUILT_IN if is_built_in and len(models) > 1 else ()
        call = parse(source, _without(full | sampling, omitted))
        candidates.append(Candidate(name, _without(full, omitted), call, is_built_in))
    return own, candidates


def _without(options: Mapping[str, Any], names: Container[str]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name not in names}


def _is_built_in(model: str, given: Mapping[str, Any]) -> bool:
    if not names_built_in(model, given.get("base_url")):
        return False
    return model not in read_config(given.get("config"), Path.cwd()).models


def _models(given: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the options that belong to each model."""
    models: list[dict[str, Any]] = [{"model": text(option("model"), name)} for name in _each(given, "model")]
    others = [model for model in models if not _is_built_in(model["model"], given)]
    if prices := given.get("price"):
        if not isinstance(prices, list | tuple) or len(prices) not in {len(models), len(others)}:
            raise InvalidInput(option("price"), "give one for each " + option("model") + ", in the same order")
        for model, price in zip(models if len(prices) == len(models) else others, prices, strict=True):
            # The built-in model may have a price of zero, and its batch refuses any other.
            if model in others or not _is_zero(price):
                model["price"] = price
    if "base_url" in given:
        # A declared model has its own address. If all are declared, their batches refuse the option.
        declared = read_config(given.get("config"), Path.cwd()).models
        for model in [model for model in others if model["model"] not in declared] or models:
            model["base_url"] = given["base_url"]
    return models


def _is_zero(price: object) -> bool:
    if not isinstance(price, str | list | tuple):
        return False
    parsed = parse_price(option("price"), price)
    return not (parsed.input or parsed.output)


def _each(given: Mapping[str, Any], name: str) -> list[Any]:
    value = given.get(name, [])
    values = list(value) if isinstance(value, list | tuple) else [value]
    for at, choice in enumerate(values):
        if choice in values[:at]:
            raise InvalidInput(option(name), f"{choice!r:.80} is given twice")
    return values


def _plain(value: Any) -> Any:
    if isinstance(value, Iterator):  # every candidate reads it
        return list(value)
    return os.fspath(value) if isinstance(value, os.PathLike) else value
