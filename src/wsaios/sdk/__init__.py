"""`Scheduler`, clients and their transports, file batches, workers and maintenance."""
