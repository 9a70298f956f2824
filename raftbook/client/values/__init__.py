"""What a user passes to the client, and gets from it.

documents.py            the types of the documents that nodes return; most come from formats/json/documents/
tables.py               lists and books that show as tables in notebooks
arguments.py            commands and arguments as users give them
refusals.py             PURE: `accepted`, which raises for a refusal
own_ids.py              PURE: integers and UUIDs as ids
wrong_calls.py          PURE: names the right call after a wrong one
plain_values.py         PURE: the numbers, times and data frames of numpy and pandas
answers.py              PURE: the answer of a node, and the error that a refusal describes
ids.py                  random ids of orders
"""
