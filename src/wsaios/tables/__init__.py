"""Read and write files of rows, in the formats and encodings in which people save them."""
