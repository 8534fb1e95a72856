"""Read what work is doing, why it waits, and what it has used."""
