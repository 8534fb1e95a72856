"""Learn what a server is and takes, and give requests that form."""
