"""The implementation for Linux, with fallbacks for macOS and the BSDs."""
