"""Read tables from files and streams in the formats and encodings in which people save them."""
