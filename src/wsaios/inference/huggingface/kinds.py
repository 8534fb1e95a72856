"""Tell from a model's ``config.json`` what kind of model it is, without importing transformers."""

from collections.abc import Mapping
from typing import Any, Final, Literal

Kind = Literal["generator", "classifier", "embedder"]
SUPPORTED: Final = "the transformers backend runs language models, text classifiers and embedding models"
_GENERATORS: Final = ("CausalLM", "LMHeadModel", "ConditionalGeneration", "MarianMTModel")
_ENCODERS: Final = ("Model", "ForMaskedLM", "ForPreTraining")
_NOT_TEXT: Final = frozenset({"image_size", "num_channels", "num_mel_bins", "conv_dim", "sampling_rate"})
"""Settings that only models of images or sound have."""


class UnsupportedModel(Exception):
    """The backend cannot run this kind of model. The message names it."""


def kind_of(config: Mapping[str, Any]) -> Kind:
    """Return the kind of a transformers model. Raises `UnsupportedModel` for any other."""
    names = [str(architecture) for architecture in config.get("architectures") or ()]
    name = names[0] if names else str(config.get("model_type"))
    if any(architecture.endswith("CausalLM") for architecture in names):
        return "generator"
    if _NOT_TEXT & config.keys() or name in {"VisionEncoderDecoderModel", "SpeechEncoderDecoderModel"}:
        raise UnsupportedModel(f"is a {name}, a model of images or sound")
    if not names or name == "EncoderDecoderModel" or any(architecture.endswith(_GENERATORS) for architecture in names):
        return "generator"
    if name.endswith("ForSequenceClassification"):
        _check_classifier(name, config)
        return "classifier"
    if name.endswith(_ENCODERS):
        return "embedder"
    raise UnsupportedModel(f"is a {name}")


def _check_classifier(name: str, config: Mapping[str, Any]) -> None:
    labels = len(config.get("id2label") or ()) or config.get("num_labels")
    problem = config.get("problem_type")
    if labels == 1 or problem == "regression":
        raise UnsupportedModel(f"is a {name} that gives a score instead of a label, such as a cross-encoder")
    if problem == "multi_label_classification":
        raise UnsupportedModel(f"is a {name} that gives several labels for a text")
