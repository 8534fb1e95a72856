"""The service definition, and the code that `make proto` generates from it."""
