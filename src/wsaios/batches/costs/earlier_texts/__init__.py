"""Keep the rows that a batch was given, when its unchanged input is now read differently."""
