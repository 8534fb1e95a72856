"""Language models of real architectures, with few and random weights, whose tokens are the numbers below 200."""

# ruff: noqa: PLC0415  # most tests run without torch

import random

from wsaios.inference.worker.child import Call
from wsaios.kernel.ports.model import ModelInput

VOCABULARY = 200
_DECODER = {"hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "num_attention_heads": 4}
_GROUPED = _DECODER | {"num_key_value_heads": 2, "initializer_range": 0.5}
SHAPES = {
    "llama": _GROUPED,
    "mistral": _GROUPED | {"sliding_window": 8},
    "gpt2": {"n_embd": 32, "n_layer": 2, "n_head": 4, "initializer_range": 0.5},
    "mamba": {"hidden_size": 32, "num_hidden_layers": 2, "initializer_range": 0.5},
    "lfm2": _GROUPED | {"layer_types": ["conv", "full_attention"]},
    "t5": {"d_model": 32, "d_kv": 8, "d_ff": 48, "num_layers": 2, "num_heads": 4, "initializer_factor": 3.0},
    "bart": {"d_model": 32, "encoder_layers": 1, "decoder_layers": 2, "init_std": 0.5},
}


def save_model(folder, architecture, shape=None, **generation):
    """Save a model whose answers end only at their limit."""
    import torch
    import transformers
    from tokenizers import Tokenizer, models, pre_tokenizers

    ends = {"pad_token_id": 0, "bos_token_id": None, "eos_token_id": None, "decoder_start_token_id": 0}
    config = transformers.AutoConfig.for_model(
        architecture, vocab_size=VOCABULARY, **SHAPES[architecture] | (shape or {}), **ends
    )
    kind = transformers.AutoModelForSeq2SeqLM if config.is_encoder_decoder else transformers.AutoModelForCausalLM
    torch.manual_seed(0)
    model = kind.from_config(config).eval()
    model.generation_config = transformers.GenerationConfig(**ends, **generation)
    model.save_pretrained(folder)
    # The last token has no embedding.
    numbers = Tokenizer(models.WordLevel({str(token): token for token in range(VOCABULARY + 1)}, "1"))
    numbers.pre_tokenizer = pre_tokenizers.WhitespaceSplit()
    transformers.PreTrainedTokenizerFast(tokenizer_object=numbers).save_pretrained(folder)
    return model


def load_generator(folder, device="cpu", **options):
    from wsaios.inference.huggingface.generator import Generator

    where = {"wanted": device, "pool_size": 1, "limit_mib": None}
    return Generator(source=str(folder), options=options, batch_tokens=None, chat=False, **where)


def run(generator, inputs, finish=lambda *_: None):
    return generator.prepare(Call("generate", inputs, lambda: False, lambda *_: None, finish, ()))()


def question(text, **params):
    return ModelInput([{"role": "user", "content": text}], params)


def prompts_of(prefix_length, lengths=(5, 40, 2, 9, 9, 17, 90, 3, 60, 33)):
    chance = random.Random(0)
    prefix = chance.choices(range(3, VOCABULARY), k=prefix_length)
    return [prefix + chance.choices(range(3, VOCABULARY), k=length) for length in lengths]


def text_of(tokens):
    return " ".join(map(str, tokens))
