"""Samplers that search the settings of strategies: a genetic algorithm, TPE, a Thompson bandit and random search."""
