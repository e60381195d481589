"""Uses one program of docs/application.md for each line of input, and prints what it saw. See ../manual.rs."""

import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache

from clicks import record
from feed import follow
from jobs import enqueue, run_next, serial
from orders import add_stock, last_orders, place_order
from scores import report, top_ten
from sessions import log_in, log_out, user_of
from store import database, kv

PRODUCTS = "products.db"
tokens: list[str] = []


def store(name: str) -> object:
    kv.set(name, name)
    return kv.get(name)


def sessions(name: str) -> object:
    token = log_in(name)
    tokens.append(token)
    user = user_of(token)
    log_out(token)
    return f"{user}, then {user_of(token)}"


def open_sessions(_: str) -> object:
    return [user for user in map(user_of, tokens) if user]


def orders(name: str) -> object:
    for _ in range(2):
        add_stock(name, name, 2)
    placed = [place_order(f"{name}/{number}", name, name, 1) for number in (1, 1, 2, 3, 3)]
    return placed, [order.split("/")[1] for order in last_orders(name)], kv.get(f"stock:{name}")


def many_orders(name: str) -> object:
    add_stock(name, name, 25)
    for number in range(25):
        place_order(str(number), name, name, 1)
    return " ".join(last_orders(name))


def rush(item: str) -> object:
    add_stock(item, item, 5)
    with ThreadPoolExecutor(8) as pool:
        placed = list(pool.map(lambda number: place_order(f"{item}/{number}", str(number), item, 1), range(16)))
    return f"{sum(placed)} of {len(placed)} placed, {kv.get(f'stock:{item}')!s} left"


def jobs(name: str) -> object:
    enqueue(name)
    done: list[str] = []
    # A repeated command may have added an earlier job twice.
    while serial.exists("jobs", "jobs:only"):
        run_next("only", done.append)
    return name in done


def scores(name: str) -> object:
    for score in (7, 3):
        report(name, score)
    return serial.zscore("scores", name)


def top(_: str) -> object:
    for number in range(12):
        report(f"p{number}", 100 + number)
    return " ".join(top_ten())


def click(page: str) -> None:
    record(page)


@cache
def start_feed() -> None:
    threading.Thread(target=follow, args=[PRODUCTS], daemon=True).start()


def query(statement: str, *values: str) -> list[tuple[str, ...]]:
    with closing(sqlite3.connect(PRODUCTS, timeout=60)) as db, db:
        return db.execute(statement, values).fetchall()


def products(_: str) -> object:
    start_feed()
    if not query("SELECT name FROM sqlite_master WHERE name = 'feed'"):
        return "no tables"
    return " ".join(map("=".join, query("SELECT * FROM products ORDER BY key")))


def has_cursor(_: str) -> object:
    return bool(query("SELECT cursor FROM feed WHERE cursor != 'reset'"))


def make_hash(key: str) -> None:
    database(1).eval("redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], 'a', 'b')", 1, key)


def add_row(key: str) -> None:
    query("INSERT INTO products VALUES (?, 'row')", key)


for line in sys.stdin:
    function, name = line.split()
    print(globals()[function](name), flush=True)
