"""Write one example of a data set. See "Generate a data set" in docs/how-to/measure-accuracy.md."""

from wsaios import Context


async def write(context: Context, topic: str, customer: str) -> dict[str, str | bool]:
    """Return a question, its answer and whether the answer is helpful.

    An unhelpful answer doesn't raise, because a failed row would be retried with the same stored answers.
    """

    async def ask(name: str, prompt: str) -> str:
        text: str = await context.call(name, "model/writer", {"prompt": prompt})
        return text

    question = await ask("question", f"Write a question that {customer} asks about {topic}.")
    answer = await ask("answer", f"Reply as a support agent: {question}")
    check = await ask("check", f"Is this reply helpful? Say yes or no.\n\n{question}\n\n{answer}")
    return {"question": question, "answer": answer, "helpful": check.lower().startswith("yes")}
