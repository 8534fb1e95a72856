"""Run the attempts of a model in batches of its provider, which cost half as much as direct calls."""
