"""Pursue two goals without metrics for five seconds, with the optimizer's templates, and print the counts."""

import asyncio

from wsaios import Scheduler


def generate_content(topic: str = "AI") -> str:
    """Stand in for writing a text."""
    return f"生成了关于{topic}的内容"


def publish_content(content: str) -> str:
    """Stand in for publishing it."""
    return f"发布了: {content[:20]}..."


def check_rank(keyword: str = "AI") -> dict[str, int | str]:
    """Stand in for asking a search engine."""
    return {"rank": 5, "keyword": keyword}


async def main() -> None:
    """Register the actions, add the goals, and let the scheduler work."""
    scheduler = Scheduler()
    scheduler.executor.register("generate", generate_content)
    scheduler.executor.register("publish", publish_content)
    scheduler.executor.register("check", check_rank)
    scheduler.goals.add("提升SEO排名", 10)
    scheduler.goals.add("持续发布内容", 8)
    scheduler.optimizer.init(
        [
            {"actions": ["generate", "publish", "check"]},
            {"actions": ["generate", "publish"]},
            {"actions": ["publish", "check"]},
        ]
    )
    await scheduler.start()
    await asyncio.sleep(5)
    await scheduler.stop()
    print(f"执行统计: {scheduler.executor.stats}")


if __name__ == "__main__":
    asyncio.run(main())
