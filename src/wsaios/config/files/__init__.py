"""Read the small files that are parsed whole: definitions, schemas and labels."""
