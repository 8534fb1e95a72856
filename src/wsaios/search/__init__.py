"""The public location of `Search`. The samplers are in `wsaios.scheduler.search`."""
