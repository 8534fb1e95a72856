"""Turn the records of an input file into a batch's rows: prompts, typed cells, ids and the batch's key."""
