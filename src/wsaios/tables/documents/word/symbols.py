"""Map the characters of the fonts Symbol and Wingdings, which show other signs than their codes mean, to Unicode."""

from typing import Final

UNKNOWN: Final = "\ufffd"
_PRIVATE: Final = range(0xF020, 0xF100)
"""Where Word stores the characters of a symbol font."""
_SYMBOL_FROM_0X20: Final = (
    " !∀#∃%&∋()∗+,−./0123456789:;<=>?≅ΑΒΧΔΕΦΓΗΙϑΚΛΜΝΟΠΘΡΣΤΥςΩΞΨΖ[∴]⊥_‾αβχδεφγηιϕκλμνοπθρστυϖωξψζ{|}∼"  # noqa: RUF001
)
_SYMBOL_FROM_0XA0: Final = "€ϒ′≤⁄∞ƒ♣♦♥♠↔←↑→↓°±″≥×∝∂•÷≠≡≈…⏐⎯↵ℵℑℜ℘⊗⊕∅∩∪⊃⊇⊄⊂⊆∈∉∠∇®©™∏√⋅¬∧∨⇔⇐⇑⇒⇓◊⟨®©™∑"  # noqa: RUF001
_FONTS: Final = {
    "symbol": dict(enumerate(_SYMBOL_FROM_0X20, 0x20))
    | dict(enumerate(_SYMBOL_FROM_0XA0, 0xA0))
    | {0xF1: "⟩", 0xF2: "∫"},
    "wingdings": {0x6F: "☐", 0x70: "☐", 0x71: "☐", 0x72: "☐", 0xA8: "☐", 0x78: "☒", 0xFD: "☒", 0xFE: "☑"}
    | {0xFB: "✗", 0xFC: "✓", 0x28: "☎", 0x2A: "✉", 0x4A: "☺", 0x4B: "😐", 0x4C: "☹", 0xAB: "★", 0xD8: "➢"}
    | {0x6C: "●", 0x6E: "■", 0x75: "◆", 0x76: "❖", 0x9F: "•", 0xA1: "○", 0xA4: "◉", 0xA7: "▪"}
    | {0xDF: "←", 0xE0: "→", 0xE1: "↑", 0xE2: "↓", 0xE7: "←", 0xE8: "→", 0xE9: "↑", 0xEA: "↓", 0xF0: "⇨", 0xF3: "⇔"},
    "wingdings 2": {0x2A: "☐", 0xA3: "☐", 0x4F: "✗", 0x50: "✓", 0x51: "☒", 0x52: "☑", 0x53: "☒", 0x54: "☒"},
    "wingdings 3": {},
    "webdings": {0x61: "✓", 0x63: "☐", 0x72: "✗"},
}


def in_font(text: str, font: str) -> str:
    """Return what a text shows in a font. A sign of a symbol font that is not known becomes `UNKNOWN`."""
    if (signs := _FONTS.get(font.lower())) is None:
        return text
    return "".join(_sign(character, signs) for character in text)


def inserted_symbol(code: str, font: str) -> str:
    """Return the sign with this hexadecimal code, as Insert Symbol stores it."""
    try:
        character = chr(int(code, 16))
    except ValueError, OverflowError:
        return UNKNOWN
    sign = in_font(character, font)
    return UNKNOWN if ord(sign) in _PRIVATE else sign


def _sign(character: str, signs: dict[int, str]) -> str:
    code = ord(character)
    if code in _PRIVATE or character.isascii():
        return " " if code & 0xFF == ord(" ") else signs.get(code & 0xFF, UNKNOWN)
    return character  # Word shows it in another font
