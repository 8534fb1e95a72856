"""One handler file for every engine. It knows nothing of where it runs."""

import os


def shout(text: str):
    return {"text": text.upper(), "pid": os.getpid()}


async def count(text: str, context):
    context.progress(0.5, "counting")
    context.used(input_tokens=len(text))
    if context.attempt == 1:
        context.save({"letters": len(text)})
        raise ConnectionError("try again")
    return context.saved["letters"]


class Echo:
    def generate(self, inputs):
        return [f"echo: {each.messages[-1]['content']}" for each in inputs]
