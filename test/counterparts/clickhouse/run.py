"""Runs a JSON list of statements from standard input in embedded ClickHouse, and prints each one's rows or error."""

import json
import sys

from chdb.session import Session

results = []
with Session() as session:
    for statement in json.load(sys.stdin):
        try:
            text = session.query(statement, "JSONEachRow").bytes()
            results.append([json.loads(line) for line in text.splitlines()])
        except RuntimeError as error:
            results.append(str(error))
json.dump(results, sys.stdout)
