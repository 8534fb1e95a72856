"""The Python steps of the workflow in near_duplicates.yaml."""

import importlib
import inspect


def collect(modules: list[str]) -> list[dict[str, str]]:
    """Return the name and the first paragraph of the docstring of each public function and class."""
    docs = []
    for module in modules:
        for name, value in sorted(vars(importlib.import_module(module)).items()):
            if callable(value) and not name.startswith("_") and (text := inspect.getdoc(value)):
                docs.append({"name": f"{module}.{name}", "text": text.split("\n\n")[0][:300]})
    return docs


def pairs(docs: list[dict[str, str]], vectors: list[list[float]], threshold: float) -> list[tuple[float, str, str]]:
    """Return the score and the names of each two different docstrings that are similar, the most similar first."""
    close = []
    for i, vector in enumerate(vectors):
        for j in range(i):
            score = sum(a * b for a, b in zip(vector, vectors[j], strict=True))
            if score >= threshold and docs[i]["text"] != docs[j]["text"]:
                close.append((round(score, 3), docs[j]["name"], docs[i]["name"]))
    return sorted(close, reverse=True)


def report(pairs: list[tuple[float, str, str]]) -> list[str]:
    """Return a line for each of the first three pairs."""
    return [f"{score:.2f}  {first} ~ {second}" for score, first, second in pairs[:3]]
