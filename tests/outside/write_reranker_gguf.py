"""Download the cross-encoder ms-marco-MiniLM-L6-v2 and write it as a GGUF file, without torch.

Usage, with the Python of the outside suite: ``python write_reranker_gguf.py OUT.gguf``
"""

import json
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download

MODEL = "cross-encoder/ms-marco-MiniLM-L6-v2"
_LENGTH_BYTES = 8
_HEAD = {"pooler.dense": "cls", "classifier": "cls.output"}


def document(name):
    return json.loads(Path(hf_hub_download(MODEL, name)).read_text(encoding="utf-8"))


def tensors():
    """Yield the name and the values of each float32 tensor in the safetensors file."""
    with Path(hf_hub_download(MODEL, "model.safetensors")).open("rb") as file:
        header = json.loads(file.read(int.from_bytes(file.read(_LENGTH_BYTES), "little")))
        data_start = file.tell()
        for name, entry in header.items():
            if entry.get("dtype") == "F32":
                start, end = entry["data_offsets"]
                file.seek(data_start + start)
                yield name, np.frombuffer(file.read(end - start), "<f4").reshape(entry["shape"])


def add_settings(writer, config):
    writer.add_file_type(gguf.LlamaFileType.ALL_F32)
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_layer_norm_eps(config["layer_norm_eps"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_causal_attention(value=False)
    writer.add_pooling_type(gguf.PoolingType.RANK)


def spelled(token):
    """Return a WordPiece token as llama.cpp has it, which marks the start of a word and not its continuation."""
    if token.startswith("[") and token.endswith("]"):
        return token
    return token.removeprefix("##") if token.startswith("##") else f"\u2581{token}"


def add_tokenizer(writer, config):
    tokenizer = document("tokenizer.json")
    ids = tokenizer["model"]["vocab"]
    tokens = sorted(ids, key=ids.get)
    control = {token["content"] for token in tokenizer["added_tokens"]}
    writer.add_tokenizer_model("bert")
    writer.add_token_list([spelled(token) for token in tokens])
    writer.add_token_types([gguf.TokenType.CONTROL if token in control else gguf.TokenType.NORMAL for token in tokens])
    writer.add_token_type_count(config["type_vocab_size"])
    # llama.cpp then writes a pair as [CLS] query [SEP] document [SEP].
    writer.add_bos_token_id(ids["[CLS]"])
    writer.add_eos_token_id(ids["[SEP]"])
    writer.add_add_bos_token(value=True)
    writer.add_add_eos_token(value=True)
    writer.add_add_sep_token(value=False)


def add_tensors(writer, config):
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.BERT, config["num_hidden_layers"])
    for name, values in tensors():
        layer, _, part = name.removeprefix("bert.").rpartition(".")
        writer.add_tensor(f"{_HEAD.get(layer) or names.get_name(layer)}.{part}", values)


def main(out):
    partial = out.with_suffix(".partial")
    config = document("config.json")
    writer = gguf.GGUFWriter(partial, "bert")
    for add in (add_settings, add_tokenizer, add_tensors):
        add(writer, config)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    partial.replace(out)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
