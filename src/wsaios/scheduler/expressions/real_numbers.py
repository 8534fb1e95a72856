"""Rewrite a valid expression so that ``/`` keeps its remainder. CEL never converts between integers and doubles."""

from typing import Final

from wsaios.scheduler.expressions.scan import Token, tokens_of
from wsaios.scheduler.expressions.standard import partners, start_of_receiver

_OPENING: Final = frozenset({"(", "[", "{"})
_CLOSING: Final = frozenset({")", "]", "}"})
_PRODUCT: Final = frozenset({"*", "/", "%"})
_INTEGER_FUNCTIONS: Final = frozenset({"size", "int"})
_REMAINDER_OF_PAIR: Final = ".map(pair, pair[0] - pair[1] * double(int(pair[0] / pair[1])))[0]"


def real_forms(source: str) -> tuple[str, str]:
    """Return the expression for a context whose numbers are all doubles, and for one that has its integers."""
    tokens = tokens_of(source)
    all_real = _with_real_remainders(tokens, _with_doubles(tokens, _integers(tokens)))
    return " ".join(all_real), " ".join(_with_doubles(tokens, _divided(tokens)))


def _with_doubles(tokens: list[Token], spans: list[range]) -> list[str]:
    """Return the tokens' texts, with each of these spans converted to a double."""
    texts = [text for _, text, _ in tokens]
    for span in spans:
        texts[span[0]] = "double(" + texts[span[0]]
        texts[span[-1]] += ")"
    return texts


def _with_real_remainders(tokens: list[Token], texts: list[str]) -> list[str]:
    """Spell out each ``%`` in the tokens' texts, since CEL has it only for integers."""
    partner = partners(tokens)
    for index, (_, text, _) in enumerate(tokens):
        if text == "%":
            start = _start_of_product(tokens, partner, index)
            texts[start] = "[[" + texts[start]
            texts[index] = ","
            texts[_end_of_operand(tokens, partner, index + 1) - 1] += "]]" + _REMAINDER_OF_PAIR
    return texts


def _integers(tokens: list[Token]) -> list[range]:
    """Return the integer literals, apart from indexes, and the calls that give an integer."""
    texts = ["", *(text for _, text, _ in tokens), ""]
    partner = partners(tokens)
    spans = []
    for index, (kind, text, _) in enumerate(tokens):
        before = texts[index]
        after = texts[index + 2]
        if kind == "number":
            is_index = before == "[" and after == "]" and _ends_operand(tokens, index - 2)
            if text.isdigit() and not is_index:
                spans.append(range(index, index + 1))
        elif text in _INTEGER_FUNCTIONS and after == "(":
            start = start_of_receiver(tokens, partner, index - 1) if before == "." else index
            spans.append(range(start, partner[index + 1] + 1))
    return spans


def _divided(tokens: list[Token]) -> list[range]:
    """Return both operands of each division."""
    partner = partners(tokens)
    spans = []
    for index, (_, text, _) in enumerate(tokens):
        if text == "/":
            spans.append(range(_start_of_product(tokens, partner, index), index))
            spans.append(range(index + 1, _end_of_operand(tokens, partner, index + 1)))
    return spans


def _start_of_product(tokens: list[Token], partner: dict[int, int], index: int) -> int:
    """Return the index of the first token of all that is multiplied and divided before the operator at `index`."""
    while True:
        index = start_of_receiver(tokens, partner, index)
        while index and tokens[index - 1][1] == "-" and not _ends_operand(tokens, index - 2):
            index -= 1
        if not index or tokens[index - 1][1] not in _PRODUCT:
            return index
        index -= 1


def _end_of_operand(tokens: list[Token], partner: dict[int, int], index: int) -> int:
    """Return the index after the last token of the operand that starts at `index`."""
    while tokens[index][1] == "-":
        index += 1
    while index < len(tokens):
        text = tokens[index][1]
        if text in _OPENING:
            index = partner[index]
        elif text != "." and not _is_word(tokens[index]):
            break
        index += 1
    return index


def _ends_operand(tokens: list[Token], index: int) -> bool:
    return index >= 0 and (_is_word(tokens[index]) or tokens[index][1] in _CLOSING)


def _is_word(token: Token) -> bool:
    kind, text, _ = token
    return kind != "sign" and text != "in"
