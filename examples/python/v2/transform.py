"""The migration. It builds the new table from the old table and the places that the future adapter recorded."""

import json
import os
import sqlite3

old = sqlite3.connect(os.path.join(os.environ["UPSTART_OLD_STATE"], "stock.sqlite"))
new = sqlite3.connect(os.path.join(os.environ["UPSTART_NEW_STATE"], "depot.sqlite"))
new.execute("CREATE TABLE lots (article TEXT, place TEXT, number INTEGER NOT NULL, PRIMARY KEY (article, place))")

# A migration program receives the adapter's `context.state` as one JSON object.
# The file is missing if the future adapter never ran, because no client called version 2.
placed = {}
entries = os.path.join(os.environ.get("UPSTART_FUTURE_STATE", ""), "upstart-entries.json")
if os.path.exists(entries):
    with open(entries, encoding="utf-8") as file:
        placed = json.load(file)

stock = old.execute("SELECT article, number FROM stock WHERE number > 0").fetchall()
with new:
    for done, (article, number) in enumerate(stock):
        lots = placed.get("placed/" + article, {})
        lots["floor"] = number - sum(lots.values())
        new.executemany("INSERT INTO lots VALUES (?, ?, ?)", [(article, *lot) for lot in lots.items() if lot[1] > 0])
        print("progress", round(done / len(stock), 2), flush=True)
