"""Keep the texts that were paid for, when an unchanged input is now read differently."""
