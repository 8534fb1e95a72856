"""Send reviews.csv through `wsaios.map` as a pandas DataFrame. Arguments: URL, concurrent calls, ledger."""

import sys

import pandas as pd

import wsaios

if __name__ == "__main__":
    url, running, ledger = sys.argv[1:]
    out = wsaios.map(
        pd.read_csv("reviews.csv"),
        model="gpt-4o-mini",
        base_url=url,
        prompt="Sentiment of: {review}",
        id="id",
        running=int(running),
        ledger=ledger,
        quiet=True,
    )
    out[["id", "result"]].to_json("answers.jsonl", orient="records", lines=True)
