"""Plugins: their manifests, how they are found, and the hooks that they run."""
