"""The handler that the workers run."""

import json
import urllib.request


def ask(url: str, prompt: str) -> str:
    """Call the provider, so that its list of requests shows each run of this handler."""
    body = json.dumps({"messages": [{"role": "user", "content": prompt}]}).encode()
    with urllib.request.urlopen(f"{url}/chat/completions", body, timeout=60) as response:  # noqa: S310  # a mock's URL
        return json.load(response)["choices"][0]["message"]["content"]
