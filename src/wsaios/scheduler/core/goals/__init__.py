"""The parts of the goal loop: what a goal may try, its metric, its plans and its share of the workers."""
