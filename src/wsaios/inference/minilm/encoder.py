"""A BERT encoder in NumPy. It multiplies rows one by one for repeatable vectors, or together for speed."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from wsaios.inference.minilm.gelu import twice_gelu

# BLAS kernels process four tokens at a time: padding with zeros is cheaper than multiplying a remainder.
_STEP: Final = 4
# The activation makes many passes over its buffers. For so many tokens, they stay in the CPU cache.
_GELU_TOKENS: Final = 16
WORDS: Final = "embeddings.word_embeddings.weight"

type Floats = NDArray[np.float32]
type Ids = NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class Shape:
    """Hyperparameters that cannot be derived from the weights, named as in a BERT `config.json`."""

    num_hidden_layers: int
    num_attention_heads: int
    layer_norm_eps: float


@dataclass(frozen=True, slots=True)
class _Dense:
    weight: Floats  # (n_in, n_out)
    bias: Floats  # (n_out,)

    def into(self, out: Floats, x: Floats) -> None:
        """Write x · weight + bias into out: x (n, n_in), out (n, n_out)."""
        np.matmul(x, self.weight, out=out)
        out += self.bias


@dataclass(frozen=True, slots=True)
class _Norm:
    gain: Floats  # (dim,)
    bias: Floats  # (dim,)
    eps: np.float32

    def apply(self, x: Floats) -> None:
        x -= _mean(x)
        deviation = _mean(x * x)
        deviation += self.eps
        np.sqrt(deviation, out=deviation)
        x /= deviation
        x *= self.gain
        x += self.bias


@dataclass(frozen=True, slots=True)
class _Layer:
    query_key_value: _Dense
    attention_out: _Dense
    attention_norm: _Norm
    widen: _Dense
    narrow: _Dense
    norm: _Norm


@dataclass(frozen=True, slots=True)
class _Scratch:
    """Buffers shared by all rows of a call. Allocating them per row would cost a page fault per 4 KiB."""

    projected: Floats  # (n_tokens of the longest row, 3 · dim)
    context: Floats  # (n_tokens, dim); must start finite, because padding positions are read without being written
    attended: Floats  # (n_tokens, dim)
    wide: Floats  # (n_tokens, inner)
    gelu: Floats  # (3, _GELU_TOKENS, inner)


class BertEncoder:
    """Maps token ids to one unit vector per row: the normalised mean over the tokens of the last layer.

    tensors: plain BertModel names, float32; linear weights (n_out, n_in) as PyTorch stores them.
    words: returns the rows of the table `WORDS` for some token ids, if `tensors` lacks that table.
    earlier_layers: the layers, counted from 1, whose means over the tokens follow each vector.
    Source: Devlin et al., "BERT", arXiv 1810.04805; Reimers & Gurevych, "Sentence-BERT", arXiv 1908.10084, section 3.
    """

    def __init__(
        self,
        tensors: Mapping[str, Floats],
        shape: Shape,
        words: Callable[[Ids], Floats] | None = None,
        earlier_layers: Collection[int] = (),
    ) -> None:
        self._earlier_layers = earlier_layers
        self._heads = shape.num_attention_heads
        self._words = words or tensors[WORDS].__getitem__
        self._places = (
            tensors["embeddings.position_embeddings.weight"] + tensors["embeddings.token_type_embeddings.weight"][0]
        )
        self.dim = self._places.shape[1]
        self.width = self.dim * (1 + len(earlier_layers))
        eps = np.float32(shape.layer_norm_eps)
        self._norm = _norm(tensors, "embeddings.LayerNorm", eps)
        self._layers = [
            _layer(tensors, f"encoder.layer.{index}", self._heads, eps) for index in range(shape.num_hidden_layers)
        ]

    def embed(self, rows: Sequence[Ids]) -> Floats:
        """Embed rows of 1 to 512 token ids each; returns (n_rows, width).

        BLAS picks its algorithm, and therefore its rounding, by the shape of a product and the position in it. To make
        results independent of the batch, each row is multiplied separately, padded to a multiple of four tokens. This
        takes about 25 % longer than padding each batch to its longest row.
        """
        lengths = [len(ids) for ids in rows]
        scratch = self._scratch(max(lengths, default=0) + _STEP)
        hidden = [self._embedded(ids) for ids in rows]
        unpadded = [x[:n_tokens] for x, n_tokens in zip(hidden, lengths, strict=True)]
        earlier_means = []
        # Go layer by layer: one layer's weights fit into the CPU cache together with the rows, but all layers do not.
        for number, layer in enumerate(self._layers, 1):
            for x, n_tokens in zip(hidden, lengths, strict=True):
                self._attend(layer, x, [slice(n_tokens)], scratch)
                self._transform(layer, x, scratch)
            if number in self._earlier_layers:
                earlier_means.append(self._means(unpadded))
        return np.hstack([self._pooled(unpadded), *earlier_means])

    def embed_packed(self, rows: Sequence[Ids]) -> Floats:
        """Embed one or more rows with all their tokens in one matrix, which is faster than `embed` for short rows.

        A row's vector then depends on its neighbours by about 1e-7.
        """
        spans = [slice(start, end) for start, end in pairwise(accumulate(map(len, rows), initial=0))]
        x = np.concatenate([self._embedded(ids)[: len(ids)] for ids in rows])
        scratch = self._scratch(len(x))
        hidden = [x[span] for span in spans]
        earlier_means = []
        for number, layer in enumerate(self._layers, 1):
            self._attend(layer, x, spans, scratch)
            self._transform(layer, x, scratch)
            if number in self._earlier_layers:
                earlier_means.append(self._means(hidden))
        return np.hstack([self._pooled(hidden), *earlier_means])

    def _embedded(self, ids: Ids) -> Floats:
        x = np.zeros((len(ids) + -len(ids) % _STEP, self.dim), np.float32)
        np.add(self._words(ids), self._places[: len(ids)], out=x[: len(ids)])
        self._norm.apply(x)
        return x

    def _attend(self, layer: _Layer, x: Floats, spans: Sequence[slice], scratch: _Scratch) -> None:
        projected = scratch.projected[: len(x)]
        context = scratch.context[: len(x)]
        layer.query_key_value.into(projected, x)
        for span in spans:
            self._attend_within_row(projected[span], context[span])
        attended = scratch.attended[: len(x)]
        layer.attention_out.into(attended, context)
        x += attended
        layer.attention_norm.apply(x)

    def _attend_within_row(self, projected: Floats, context: Floats) -> None:
        n_tokens = len(projected)
        by_head = projected.reshape(n_tokens, 3, self._heads, -1)
        query, key, value = by_head.transpose(1, 2, 0, 3)  # each (heads, n_tokens, dim / heads), a view
        scores = np.matmul(query, key.transpose(0, 2, 1))
        scores -= scores.max(axis=-1, keepdims=True)
        np.exp(scores, out=scores)
        scores /= scores.sum(axis=-1, keepdims=True)
        np.matmul(scores, value, out=context.reshape(n_tokens, self._heads, -1).transpose(1, 0, 2))

    def _transform(self, layer: _Layer, x: Floats, scratch: _Scratch) -> None:
        wide = scratch.wide[: len(x)]
        narrow = scratch.attended[: len(x)]
        layer.widen.into(wide, x)
        for first in range(0, len(x), _GELU_TOKENS):
            block = wide[first : first + _GELU_TOKENS]
            twice_gelu(block, scratch.gelu[:, : len(block)])
        layer.narrow.into(narrow, wide)
        x += narrow
        layer.norm.apply(x)

    def _pooled(self, hidden: Sequence[Floats]) -> Floats:
        vectors = self._means(hidden)
        for row, mean in enumerate(vectors):
            vectors[row] = mean / max(np.linalg.norm(mean), 1e-12)
        return vectors

    def _means(self, hidden: Sequence[Floats]) -> Floats:
        return np.array([x.mean(axis=0) for x in hidden], np.float32).reshape(len(hidden), self.dim)

    def _scratch(self, n_tokens: int) -> _Scratch:
        inner = self._layers[0].widen.bias.size
        return _Scratch(
            projected=np.empty((n_tokens, 3 * self.dim), np.float32),
            context=np.zeros((n_tokens, self.dim), np.float32),
            attended=np.empty((n_tokens, self.dim), np.float32),
            wide=np.empty((n_tokens, inner), np.float32),
            gelu=np.empty((3, _GELU_TOKENS, inner), np.float32),
        )


def _mean(x: Floats) -> Floats:
    total: Floats = np.add.reduce(x, axis=-1, keepdims=True)
    total *= np.float32(1 / x.shape[-1])
    return total


def _dense(weight: Floats, bias: Floats) -> _Dense:
    return _Dense(np.ascontiguousarray(weight.T), bias)


def _norm(tensors: Mapping[str, Floats], name: str, eps: np.float32) -> _Norm:
    return _Norm(tensors[f"{name}.weight"], tensors[f"{name}.bias"], eps)


def _layer(tensors: Mapping[str, Floats], name: str, heads: int, eps: np.float32) -> _Layer:
    query, key, value = (
        [tensors[f"{name}.attention.self.{part}.{kind}"] for kind in ("weight", "bias")]
        for part in ("query", "key", "value")
    )
    # Attention scores are divided by the square root of the head size. Scale the query weights once instead.
    scale = np.float32((query[1].size // heads) ** -0.5)
    return _Layer(
        query_key_value=_dense(
            np.concatenate([query[0] * scale, key[0], value[0]]), np.concatenate([query[1] * scale, key[1], value[1]])
        ),
        attention_out=_dense(
            tensors[f"{name}.attention.output.dense.weight"], tensors[f"{name}.attention.output.dense.bias"]
        ),
        attention_norm=_norm(tensors, f"{name}.attention.output.LayerNorm", eps),
        widen=_dense(tensors[f"{name}.intermediate.dense.weight"], tensors[f"{name}.intermediate.dense.bias"]),
        # `twice_gelu` omits its factor of 1/2, so this weight is halved, which is exact in floating point.
        narrow=_dense(tensors[f"{name}.output.dense.weight"] * np.float32(0.5), tensors[f"{name}.output.dense.bias"]),
        norm=_norm(tensors, f"{name}.output.LayerNorm", eps),
    )
