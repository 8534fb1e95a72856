"""Goals, their strategies and their recorded cycles."""
