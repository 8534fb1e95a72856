"""What an erasure covers and reports, and the links by which it finds cached answers."""
