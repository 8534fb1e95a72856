"""Choose the prompt: a goal finds the template and parameters with the best accuracy per token.

python examples/choose_prompt.py [--model NAME] [--cycles 30] [--examples 20] [--ledger URL]

The reviews in reviews.csv are model-written and model-labelled.
"""

import argparse
import asyncio
import csv
import re
import tempfile
from pathlib import Path

from wsaios import Scheduler, Workflow, errors

TEMPLATES = {
    "question": "Is this review positive or negative?\n{text}",
    "label": "Review: {text}\nSentiment (positive or negative):",
    "one word": 'Answer with one word, positive or negative. The sentiment of "{text}" is',
    "detailed": "You classify customer reviews. Read the review, decide whether the customer was satisfied, and reply "
    "with exactly one word: positive or negative.\n\nReview: {text}",
}
SPACE = {"template": list(TEMPLATES), "shots": [0, 2, 4], "max_tokens": [2, 6, 16]}
FIRST_GUESS = {"template": "detailed", "shots": 0, "max_tokens": 16}
# Guessing is right half of the time. If that counted, the shortest prompt could win without being of any use.
METRIC = "(result.accuracy - 0.5) / result.tokens * 1000.0"

with Path(__file__).with_name("reviews.csv").open(encoding="utf-8", newline="") as file:
    REVIEWS = list(csv.DictReader(file))
SHOTS, TUNING, HELD_OUT = REVIEWS[:4], REVIEWS[4:24], REVIEWS[24:]


async def evaluate(scheduler: Scheduler, model: str, reviews: list[dict], setting: dict) -> dict[str, float]:
    """Ask the model about each review, and return its accuracy and the mean number of tokens read and written."""
    template, shown = TEMPLATES[setting["template"]], []
    for shot in SHOTS[: setting["shots"]]:
        shown += [{"role": "user", "content": template.format(**shot)}, {"role": "assistant", "content": shot["label"]}]

    async def ask(review: dict) -> tuple[bool, int]:
        messages = [*shown, {"role": "user", "content": template.format(**review)}]
        params = {"max_tokens": setting["max_tokens"], "temperature": 0}
        task = await scheduler.submit(f"model/{model}", {"messages": messages, "params": params})
        labels = set(re.findall("positive|negative", (await scheduler.result(task)).lower()))
        usage = (await scheduler.status(task)).usage
        return labels == {review["label"]}, usage.tokens if usage else 0

    right, tokens = zip(*await asyncio.gather(*map(ask, reviews)), strict=True)
    return {"accuracy": sum(right) / len(reviews), "tokens": sum(tokens) / len(reviews)}


def show(label: str, setting: dict, result: dict[str, float]) -> None:
    """Print one measurement."""
    described = "{template:<9} shots={shots} max_tokens={max_tokens:<3}".format(**setting)
    print(f"{label:<12}{described} {result['accuracy']:>4.0%} correct, {result['tokens']:>3.0f} tokens", flush=True)


async def main(model: str, cycles: int, examples: int, ledger: str) -> None:
    """Pursue the goal on the tuning examples, then compare its winner with a first guess on the others."""
    measured: dict[tuple, dict[str, float]] = {}

    async def try_prompt(template: str, shots: int, max_tokens: int) -> dict[str, float]:
        # A goal repeats its best setting. At temperature 0 that would only pay for the same answers again.
        if (key := (template, shots, max_tokens)) not in measured:
            setting = dict(zip(SPACE, key, strict=True))
            measured[key] = await evaluate(scheduler, model, TUNING[:examples], setting)
            show(f"trial {len(measured)}", setting, measured[key])
        return measured[key]

    async with Scheduler(ledger) as scheduler:
        # A workflow finds its model by name, and fails at once if there is none. A task would wait for it.
        check = Workflow("check-the-model")
        check.step("greet", model=model, args={"prompt": "Hello", "params": {"max_tokens": 1}})
        await (await scheduler.run_workflow(check)).result()
        first = await evaluate(scheduler, model, HELD_OUT[:examples], FIRST_GUESS)
        if not first["tokens"]:
            print(f"{model} reports no tokens; choose a model that does, and turn off its cache")
            return
        scheduler.add_handler("try_prompt", try_prompt)
        goal = scheduler.goals.add(
            f"Choose the prompt for {model} on {examples} reviews",
            metric=METRIC,
            strategies=[{"actions": ["try_prompt"], "params": SPACE}],
            cadence_s=0.05,
            cumulative=False,
            time_weight=0,
            sampler="tpe",
            size=6,
        )
        scheduler.goals.resume(goal)  # an earlier run on this ledger left it paused
        last = scheduler.goals.get(goal)["cycles"] + cycles
        while scheduler.goals.get(goal)["cycles"] < last:
            await asyncio.sleep(0.02)
        scheduler.goals.pause(goal)
        winner = scheduler.goals.get(goal)["best"]["params"]
        result = await evaluate(scheduler, model, HELD_OUT[:examples], winner)
    print(f"\nOn {len(HELD_OUT[:examples])} model-labelled reviews that {goal} did not tune on:")
    show("first guess", FIRST_GUESS, first)
    show("winner", winner, result)
    print(f"\n{TEMPLATES[winner['template']]}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument(
        "--model", default="hf:HuggingFaceTB/SmolLM2-135M-Instruct", help="hf:NAME, openai:NAME or a declared one"
    )
    parser.add_argument("--cycles", type=int, default=30, help="cycles of the goal")
    parser.add_argument("--examples", type=int, default=20, help="reviews to tune on, and to check on (2 to 20)")
    parser.add_argument("--ledger", help="keep the goal and its cycles in this ledger, such as sqlite:///prompts.db")
    given = parser.parse_args()
    if given.cycles < 1 or not 1 < given.examples <= len(TUNING):
        parser.error("--cycles must be at least 1, and --examples from 2 to 20")
    with tempfile.TemporaryDirectory() as folder:
        try:
            asyncio.run(
                main(given.model, given.cycles, given.examples, given.ledger or f"sqlite:///{folder}/ledger.db")
            )
        except errors.WsaiosError as error:
            parser.exit(1, f"{error}\n")
