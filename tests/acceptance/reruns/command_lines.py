"""Small workflows and batches, and the command lines that run them."""

import json

TEXTS = [f"text {number}" for number in range(6)]
EACH = {"id": "each", "model": "chat", "foreach": "input.texts", "args": {"prompt": "${item}"}, "max_attempts": 1}
BROKEN = {"id": "last", "model": "chat", "args": {"prompt": "FAIL"}, "depends_on": ["each"], "max_attempts": 1}


def workflow(terminal, *steps, texts=TEXTS, name="flow", **top):
    """Write a definition, and return the command that runs it."""
    definition = {"name": name, "input": {"texts": {"type": "array"}}, "steps": list(steps), **top}
    (terminal.folder / f"{name}.json").write_text(json.dumps(definition))
    return "workflow", "run", f"{name}.json", "--input", f"texts={json.dumps(texts)}"


def batch(terminal, texts=TEXTS, out="out.jsonl"):
    (terminal.folder / "in.csv").write_text("\n".join(["text", *texts]))
    return "batch", "run", "in.csv", "--model", "chat", "--prompt", "{text}", "--out", out
