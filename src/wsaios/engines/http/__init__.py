"""Outbound HTTP calls, protected against server-side request forgery (SSRF)."""
