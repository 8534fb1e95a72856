"""Copy examples.jsonl to data_set.jsonl, without unhelpful answers and repeated questions."""

import json
from pathlib import Path

with Path("examples.jsonl").open(encoding="utf-8") as lines:
    examples = [json.loads(line)["result"] for line in lines]
kept = {example["question"].lower(): example for example in examples if example["helpful"]}

with Path("data_set.jsonl").open("w", encoding="utf-8") as file:
    for example in kept.values():
        print(json.dumps({"question": example["question"], "answer": example["answer"]}), file=file)
print(f"kept {len(kept)} of {len(examples)} examples")
