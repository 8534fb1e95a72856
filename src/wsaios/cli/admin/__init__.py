"""The commands with which an operator inspects and manages an installation."""
