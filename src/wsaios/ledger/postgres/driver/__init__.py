"""Connections to PostgreSQL through asyncpg."""
