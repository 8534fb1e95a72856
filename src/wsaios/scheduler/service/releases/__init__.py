"""Use cases that put changes into force: versions of the configuration, and rollouts of workflows."""
