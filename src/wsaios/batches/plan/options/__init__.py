"""What a batch is asked to do, and how those options are read."""
