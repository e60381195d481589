"""Hooks for schemathesis: JSON lines are sent unchanged, and constraints that OpenAPI can't express are applied.

A valid request names its key once, has one expiry, and has no version, cursor, ETag or context, which only a
node can make, and most of its log filters are valid (they have their own grammar); without that most requests would be
refused before a node looks at the rest. Invalid requests
only get a shorter wait. Each answer is a line in the file OPENAPI_TALLY: mode, status, operation.
"""

import os
import re

import schemathesis

HANDED_OUT = ("version", "cursor")
FILTERS = ("info", "warn,quorate_node=debug", "error,quorate_http=info,quorate_wal=warn")


@schemathesis.serializer("application/x-ndjson")
def lines_of_json(ctx, value):
    return value if isinstance(value, bytes) else str(value).encode("utf-8", errors="surrogatepass")


def shall_be_valid(case):
    return case.meta is not None and case.meta.generation.mode.value == "positive"


def key_once(case):
    body = case.body if isinstance(case.body, dict) else {}
    places = [(body, name) for name in ("key", "key64") if name in body]
    places += [(case.query, name) for name in ("key64", "key") if name in case.query]
    if not places and "{key}" not in case.path:
        case.query["key"] = "greeting"
    for place, name in places if "{key}" in case.path else places[1:]:
        del place[name]


def shorten_wait(query):
    """A long poll of a key without a value would take all of its time."""
    if isinstance(query, dict) and isinstance(query.get("wait"), str):
        query["wait"] = re.sub(r"\d+\s*(?:ms|[smhd])", "1ms", query["wait"])


@schemathesis.hook
def before_call(ctx, case, kwargs):
    shorten_wait(case.query)
    if not shall_be_valid(case):
        return
    for name in HANDED_OUT:
        case.query.pop(name, None)
    for name in ("X-Kv-Context", "If-Match", "If-None-Match"):
        case.headers.pop(name, None)
    if case.path == "/":
        case.headers["Accept"] = "text/html"
    if case.path == "/dashboard/{name}":
        case.path_parameters["name"] = "style.css"
    case.query.pop("create", None)  # Most keys exist already.
    if "level" in case.query:
        case.query.pop("wait", None)
    if "ttl" in case.query:
        case.query.pop("expires-at-ms", None)
    if "ttl" in case.query or "expires-at-ms" in case.query:
        case.query.pop("keep-ttl", None)
    elif (case.method, case.path) == ("PUT", "/api/v1/expiry"):
        case.query["ttl"] = "1h"
    if case.path.startswith(("/api/v1/store", "/api/v1/explain", "/api/v1/increment", "/api/v1/expiry")):
        key_once(case)
    if case.path == "/api/v1/increment" and "key" in case.query:
        case.query["key"] += "-count"  # Other keys have values that are no integers.
    if case.path.startswith("/api/v1/scan") and "from" in case.query and "to" in case.query:
        case.query["from"], case.query["to"] = sorted((case.query["from"], case.query["to"]), key=str)
    if case.path == "/api/v1/commands":
        case.body = [["SADD", "members", ascii(case.body)[:100]], ["SMEMBERS", "members"]]
    if case.path == "/api/v1/batch" and case.query.get("atomic") == "true":
        # One invalid step or false check would refuse the whole transaction.
        put = {"op": "put", "key": "text", "value": ascii(case.body)[:100]}
        case.body = [{"op": "check", "key": "no key", "exists": False}, put, {"op": "increment", "key": "count"}]
        case.media_type = "application/json"
    if case.path == "/api/v1/delete-prefix":
        case.query["confirm"] = case.query.get("prefix")
    if case.path == "/api/v1/admin/keyspace" and case.query.get("do") != "drop":
        kept = {name: case.query[name] for name in ("dry-run", "id", "sloppy", "read-repair") if name in case.query}
        case.query = {**kept, "do": "alter", "name": "default", "n": 1}
    if case.path == "/api/v1/admin/log" and case.method == "POST":
        made_up = str(case.query.get("filter", ""))
        case.query["filter"] = (*FILTERS, made_up)[len(made_up) % 4]


@schemathesis.hook
def after_call(ctx, case, response):
    tally = os.environ.get("OPENAPI_TALLY")
    if tally:
        mode = "valid" if shall_be_valid(case) else "other"
        served = "absent" if "x-kv-absent" in response.headers else response.status_code
        with open(tally, "a", encoding="utf-8") as file:
            file.write(f"{mode} {served} {case.method} {case.path}\n")
