"""Load a transformers model and its tokenizer, inside a worker process."""

from collections.abc import Callable
from typing import Any, Final

from transformers import AutoConfig, AutoTokenizer

from wsaios.inference.errors import InvalidRequest
from wsaios.inference.huggingface.device import Device
from wsaios.inference.huggingface.kinds import UnsupportedModel

_SHARED_OPTIONS: Final = ("revision", "cache_dir", "trust_remote_code")


def load(source: str, device: Device, options: dict[str, Any], class_for: Callable[[Any], Any]) -> tuple[Any, Any]:
    """Return the model and its tokenizer. `class_for` chooses the model's class from its configuration.

    Raises:
        UnsupportedModel: the weights are those of another class, and lack parts of this one.
    """
    shared: dict[str, Any] = {key: options[key] for key in _SHARED_OPTIONS if key in options}
    # Left unset, transformers asks on the terminal whether to run a model's own code.
    shared.setdefault("trust_remote_code", False)
    folder = {key: options[key] for key in ("subfolder", "token", "gguf_file") if key in options}
    loading = {"device_map": device.name, **shared, **options, "dtype": device.choose_dtype(options.get("dtype"))}
    config = AutoConfig.from_pretrained(source, **shared, **folder)
    model, report = class_for(config).from_pretrained(source, **loading, output_loading_info=True)
    # Transformers fills missing weights with random numbers, and the model then answers with nonsense.
    if report["missing_keys"] and type(model).__name__ not in (config.architectures or ()):
        name = next(iter(config.architectures or ()), f"{config.model_type} model")
        raise UnsupportedModel(f"it is a {name}, which lacks {min(report['missing_keys'])} of a {type(model).__name__}")
    if "device_map" in options:
        device.follow(model)
    return model, AutoTokenizer.from_pretrained(source, **shared)


def encode_within(tokenizer: Any, text: str, limit: int | None, *, truncate: bool, special: bool = True) -> list[int]:
    """Return the tokens for an encoder that reads at most `limit`. `special` adds those that mark start and end.

    Raises:
        InvalidRequest: the text is longer, and `truncate` is not set.
    """
    cut = {"truncation": True, "max_length": limit} if truncate and limit else {}
    tokens = list(tokenizer(text, add_special_tokens=special, **cut)["input_ids"])
    if limit is not None and len(tokens) > limit:
        raise InvalidRequest(
            f"the prompt has {len(tokens)} tokens, but the model's maximum context length is {limit}; "
            "with the parameter truncate=true, it reads only the start"
        )
    return tokens
