"""However a server divides a text into pieces, no secret in it is passed on, and nothing else is lost."""

import random

from wsaios.inference.endpoints.api_key import ApiKey

SECRETS = ("sk-sk-sk-abcdefgh", "token-with-sk-inside")


def test_the_pieces_add_up_to_the_redacted_text():
    rng = random.Random(1)
    key = ApiKey({}, SECRETS)
    for _ in range(500):
        text = "".join(rng.choices([*SECRETS, "s", "sk-", "sk-sk-sk-abc", "token-", " ", "x" * 30], k=6))
        sent = held = ""
        start = 0
        while start < len(text):
            end = start + rng.randint(1, 25)
            piece, held = key.split(held + text[start:end])
            sent += piece
            start = end
        assert sent + held == key.redact(text)
