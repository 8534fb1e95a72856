"""What is behind the Files and Batch routes: their records in the ledger, and the runner that advances batches."""
