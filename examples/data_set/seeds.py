"""Print a row for each example. Combining lists gives more varied examples than repeating one prompt does."""

import json
from itertools import product

TOPICS = ["refunds", "delivery"]
CUSTOMERS = ["an angry customer", "a first-time buyer"]

for topic, customer in product(TOPICS, CUSTOMERS):
    print(json.dumps({"topic": topic, "customer": customer}))
