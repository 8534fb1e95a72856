"""Read scans and photos: the picture of each page, its recognition, and the document with that text."""
