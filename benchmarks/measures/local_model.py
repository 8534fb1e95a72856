"""Measure SmolLM2 on one thread: through WSAIOS in batches and row by row, and in the same batches called directly."""

import asyncio
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from benchmarks.harness.cpu_time import tree_cpu_s
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios import Scheduler

MODEL: Final = "HuggingFaceTB/SmolLM2-135M-Instruct"
TOKENS: Final = 16
_SUBJECTS: Final = ("tea", "a cat", "the sea", "an old lighthouse", "a train in winter", "two friends", "rain", "Peru")
_STYLES: Final = ("long", "long and sad", "long and funny", "long, detailed")

Generate = Callable[[Sequence[str]], Awaitable[list[str]]]


def measure(job: Job) -> Values:
    """Run `batches` batches of `rows` prompts both ways in turn, and `singles` prompts one by one. Excludes loading."""
    os.environ["OMP_NUM_THREADS"] = "1"
    return asyncio.run(_measure(job))


async def _measure(job: Job) -> Values:
    size, batches = job.number("rows"), job.number("batches")
    prompts = [f"Write a {style} story about {subject}." for style in _STYLES for subject in _SUBJECTS][:size]
    wall_s, cpu_s, rows = Counter[str](), Counter[str](), Counter[str]()

    async def timed(name: str, generate: Generate, given: Sequence[str]) -> list[str]:
        begun_s, begun_cpu_s = time.perf_counter(), tree_cpu_s(os.getpid())
        texts = await generate(given)
        wall_s[name] += time.perf_counter() - begun_s
        cpu_s[name] += tree_cpu_s(os.getpid()) - begun_cpu_s
        rows[name] += len(texts)
        return texts

    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_model("smol", "transformers", model=MODEL, batch_size=size, params={"max_tokens": TOKENS})

        async def batched(given: Sequence[str], **options: object) -> list[str]:
            batch = await scheduler.submit_many("model/smol", [{"prompt": each} for each in given], **options)
            await batch.wait()
            return [await task.result() for task in batch]

        async def single(given: Sequence[str]) -> list[str]:
            return await batched(given, concurrency_key="one", concurrency_limit=1)

        direct = _direct()
        await batched(prompts[:2])
        await direct(prompts[:2])
        for _ in range(batches):
            texts = await timed("batched", batched, prompts)
            same = sum(a == b for a, b in zip(texts, await timed("direct", direct, prompts), strict=True))
            # Rounding may depend on a row's position in its batch.
            assert same >= 0.9 * len(texts), f"only {same} of {len(texts)} answers are those of a direct call"
            await timed("single", single, prompts[: job.number("singles") // batches])
    per_s = {f"{name}_per_s": [rows[name] / wall_s[name]] for name in rows}
    return per_s | {f"{name}_per_cpu_s": [rows[name] / cpu_s[name]] for name in rows}


def _direct() -> Generate:
    """Load the model with transformers alone."""
    from transformers import AutoModelForCausalLM, AutoTokenizer  # noqa: PLC0415  # after OMP_NUM_THREADS is set

    tokenizer = AutoTokenizer.from_pretrained(MODEL, padding_side="left")
    model = AutoModelForCausalLM.from_pretrained(MODEL, dtype="float32")

    async def generate(prompts: Sequence[str]) -> list[str]:
        chats = [[{"role": "user", "content": prompt}] for prompt in prompts]
        inputs = tokenizer.apply_chat_template(chats, add_generation_prompt=True, padding=True, return_tensors="pt")
        tokens = model.generate(**inputs, max_new_tokens=TOKENS, do_sample=False)
        return tokenizer.batch_decode(tokens[:, inputs["input_ids"].shape[1] :], skip_special_tokens=True)

    return generate
