"""Version 1 of the stock service, which stores the quantity of each article."""

import os
import sqlite3

from serving import Refused, serve

stock = sqlite3.connect(os.path.join(os.environ["UPSTART_STATE"], "stock.sqlite"))
stock.execute("CREATE TABLE IF NOT EXISTS stock (article TEXT PRIMARY KEY, number INTEGER NOT NULL)")


def count(article):
    row = stock.execute("SELECT number FROM stock WHERE article = ?", [article]).fetchone()
    return row[0] if row else 0


def add(article, number):
    if number < 1:
        raise Refused(f"add one or more, not {number}")
    with stock:
        stock.execute(
            "INSERT INTO stock VALUES (?, ?) ON CONFLICT (article) DO UPDATE SET number = number + excluded.number",
            [article, number],
        )


def take(article, number):
    """Removes the given quantity if enough is in stock, and returns whether it was removed."""
    with stock:
        taken = stock.execute(
            "UPDATE stock SET number = number - ?2 WHERE article = ?1 AND number >= ?2", [article, number]
        )
    return taken.rowcount == 1


print("the stock is open", flush=True)
serve({"count": count, "add": add, "take": take})
