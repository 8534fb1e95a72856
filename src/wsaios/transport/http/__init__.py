"""The client transport for the URL of `wsaios serve`."""
