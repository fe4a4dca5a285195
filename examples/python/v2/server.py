"""Version 2 of the stock service: a depot that stores the quantity of each article at each place."""

import os
import sqlite3

from serving import Refused, serve

depot = sqlite3.connect(os.path.join(os.environ["UPSTART_STATE"], "depot.sqlite"))
depot.execute(
    "CREATE TABLE IF NOT EXISTS lots (article TEXT, place TEXT, number INTEGER NOT NULL, PRIMARY KEY (article, place))"
)


def where(article):
    return dict(depot.execute("SELECT place, number FROM lots WHERE article = ? ORDER BY place", [article]))


def change(article, place, by):
    depot.execute(
        "INSERT INTO lots VALUES (?, ?, ?) ON CONFLICT (article, place) DO UPDATE SET number = number + excluded.number",
        [article, place, by],
    )
    depot.execute("DELETE FROM lots WHERE article = ? AND place = ? AND number = 0", [article, place])


def put(article, number, place):
    if number < 1:
        raise Refused(f"put one or more, not {number}")
    with depot:
        change(article, place, number)


def draw(article, number):
    """Removes the given quantity, first from the floor and then from the other places by name.

    Returns the quantity taken from each place, or None if there is not enough in stock.
    """
    lots = where(article)
    if sum(lots.values()) < number:
        return None
    drawn = {}
    for place in sorted(lots, key=lambda name: (name != "floor", name)):
        part = min(lots[place], number - sum(drawn.values()))
        if part > 0:
            drawn[place] = part
    with depot:
        for place, part in drawn.items():
            change(article, place, -part)
    return drawn


def move(article, number, source, target):
    """Moves the given quantity to another place. Returns False if the source does not have enough."""
    if where(article).get(source, 0) < number:
        return False
    with depot:
        change(article, source, -number)
        change(article, target, number)
    return True


serve({"where": where, "put": put, "draw": draw, "move": move})
