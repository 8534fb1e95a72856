"""Read the durability settings of a Redis server."""

import redis


def durability(url: str) -> tuple[str, bool]:
    """Return the server's settings and whether acknowledged work survives a power cut (``appendfsync always``)."""
    with redis.Redis.from_url(url) as client:
        found = client.config_get("append*")
        version = client.info("server")["redis_version"]
    append, sync = found.get("appendonly", "no"), found.get("appendfsync", "no")
    description = f"Redis {version}, appendonly {append}, appendfsync {sync}"
    return description, append == "yes" and sync == "always"
