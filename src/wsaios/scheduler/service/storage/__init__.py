"""The services' access to the ledger: its queries, records and blobs."""
