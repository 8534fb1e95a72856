"""Extract the text of one document, and say what could not be read.

Tables keep their rows and columns. Pages are read column by column, but in drawing order if they have right-to-left
text. Check boxes become ☐ or ☒, exponents ``10^6``, and struck-out text in HTML and Word ``~~30~~``.

A document is marked ``partial`` if it has any of these:

- PDF: scanned or garbled pages, unknown characters, dynamic XFA forms, stamps, strike-out marks or a portfolio.
- Word: charts, diagrams, embedded objects, unknown symbols, or pictures that cover 30% of a page.
- E-mail: attachments, or pictures of 20 kB or more.
"""
