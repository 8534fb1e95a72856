"""What the commands share: options, the client, errors and output."""
