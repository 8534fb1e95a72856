"""The handlers that the workers run. Replace them with yours, and list those in wsaios.toml."""


def repeat(word: str, times: int = 2) -> str:
    """Repeat a word."""
    return " ".join([word] * times)
