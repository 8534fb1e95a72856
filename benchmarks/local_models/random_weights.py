"""Models with the shapes of published ones and random weights, which are as fast as the real ones."""

from pathlib import Path
from typing import Any, Final

import torch
import transformers

_BERT_SHAPES: Final = {
    "embedder": {"hidden_size": 384, "intermediate_size": 1536, "num_hidden_layers": 6},  # all-MiniLM-L6-v2
    "large-embedder": {
        "hidden_size": 1024,
        "intermediate_size": 4096,
        "num_hidden_layers": 24,
        "num_attention_heads": 16,
    },  # BERT large
    "classifier": {"num_labels": 3},  # BERT base
}


def save(kind: str, tokenizer_source: str, folder: Path) -> None:
    """Save a ``generator`` or one of the `_BERT_SHAPES`, with this tokenizer."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(tokenizer_source)
    torch.manual_seed(0)
    with torch.device("cuda" if torch.cuda.is_available() else "cpu"), torch.no_grad():
        if kind == "generator":
            model = _qwen(tokenizer)
        else:
            architecture = (
                transformers.BertForSequenceClassification if kind == "classifier" else transformers.BertModel
            )
            model = architecture(transformers.BertConfig(**_BERT_SHAPES[kind]))
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


def _qwen(tokenizer: Any) -> Any:
    """Return a model like Qwen2.5-1.5B-Instruct that writes only tokens with a text, and so never ends an answer."""
    ends = {"eos_token_id": tokenizer.eos_token_id, "pad_token_id": tokenizer.pad_token_id}
    config = transformers.Qwen2Config(
        hidden_size=1536,
        intermediate_size=8960,
        num_hidden_layers=28,
        num_attention_heads=12,
        num_key_value_heads=2,
        vocab_size=151_936,
        **ends,
    )
    model = transformers.AutoModelForCausalLM.from_config(config, dtype=torch.bfloat16)
    model.lm_head.weight[list(tokenizer.added_tokens_decoder)] = 0
    model.lm_head.weight[len(tokenizer) :] = 0
    sampling = {"temperature": 0.7, "top_p": 0.8, "top_k": 20, "repetition_penalty": 1.1}
    model.generation_config = transformers.GenerationConfig(do_sample=True, **sampling, **ends)
    return model
