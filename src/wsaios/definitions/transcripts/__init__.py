"""What transcripts are made of: messages in one form for all APIs, and requests cut into pieces."""
