"""The six components: goals, state, relations, rules, optimizer and executor. None imports another."""
