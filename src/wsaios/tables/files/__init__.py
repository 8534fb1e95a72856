"""The inputs that a user names: folders, patterns, several files and addresses. Only a client opens them."""
