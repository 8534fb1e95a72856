"""Read, check and join the streams of a model server."""
