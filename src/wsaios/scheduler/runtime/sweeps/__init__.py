"""The passes with which pruning deletes the records and blobs that pruned work has left behind."""
