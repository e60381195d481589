"""Uses the client that openapi-python-client generates, against the node whose URL is the argument."""

import importlib
import pkgutil
import sys

import quorate
from quorate import Client
from quorate.api.default import (
    batch,
    delete,
    explain,
    get_by_path,
    increment,
    put_by_path,
    remove_expiry,
    scan_json,
    set_expiry,
)
from quorate.models import BatchOperation, BatchOperationOp, Key, NotFound, Problem, TextValue
from quorate.types import UNSET

EXPIRES = "x-kv-expires-at-ms"
client = Client(sys.argv[1], raise_on_unexpected_status=True)


def read(key):
    return get_by_path.sync_detailed(key, client=client)


def every_module_can_be_imported():
    names = [module.name for module in pkgutil.walk_packages(quorate.__path__, "quorate.")]
    assert "quorate.api.default.delete" in names
    for name in names:
        importlib.import_module(name)


def a_key_is_deleted_by_the_query_or_by_the_body():
    for named in [{"key": "py/old"}, {"body": Key(key="py/old")}]:
        put_by_path.sync("py/old", client=client, body=TextValue("one"))
        assert read("py/old").status_code == 200
        assert delete.sync_detailed(client=client, **named).status_code == 204
        assert read("py/old").status_code == 404


def a_compare_and_set_keeps_the_expiry_that_was_set_later():
    key = "py/Åre ?#%"
    first = put_by_path.sync_detailed(key, client=client, body=TextValue("one"))
    expiry = set_expiry.sync_detailed(client=client, key=key, ttl="1h").headers[EXPIRES]
    unchanged = {"client": client, "if_match": first.headers["etag"], "keep_ttl": True}
    assert put_by_path.sync(key, body=TextValue("two"), **unchanged).value == "two"
    assert put_by_path.sync(key, body=TextValue("three"), **unchanged).status == 412
    assert (read(key).parsed.value, read(key).headers[EXPIRES]) == ("two", expiry)
    assert remove_expiry.sync_detailed(client=client, key=key).status_code == 204
    assert EXPIRES not in read(key).headers
    assert isinstance(set_expiry.sync(client=client, key="py/nobody", ttl="1h"), NotFound)


def a_counter_gets_its_expiry_when_it_is_created_and_other_values_stay():
    first = increment.sync_detailed(client=client, key="py/n", ttl="1h")
    second = increment.sync_detailed(client=client, key="py/n", by=-(2**63), ttl="2h")
    assert (first.parsed.value, second.parsed.value) == (1, 1 - 2**63)
    assert first.headers[EXPIRES] == second.headers[EXPIRES]
    assert increment.sync(client=client, key="py/n", by=-2).title == "overflow"
    assert EXPIRES in increment.sync_detailed(client=client, key="py/late", expires_at_ms=1).headers
    put_by_path.sync("py/text", client=client, body=TextValue("many"))
    assert increment.sync(client=client, key="py/text", ttl="1h").title == "not an integer"
    assert (read("py/text").parsed.value, read("py/text").headers.get(EXPIRES)) == ("many", None)


def what_a_batch_writes_is_scanned_and_explained():
    puts = [BatchOperation(BatchOperationOp.PUT, key=f"py/item/{n}", value=str(n)) for n in range(3)]
    get, invalid = BatchOperation(BatchOperationOp.GET, key="py/item/2"), BatchOperation(BatchOperationOp.GET)
    answers = batch.sync(client=client, body=[*puts, get, invalid])
    assert [answer.status for answer in answers] == [201, 201, 201, 200, 400]
    assert answers[3].value == "2" and isinstance(answers[4], Problem)
    scanned, cursor = {}, UNSET
    while cursor is not None:
        page = scan_json.sync(client=client, prefix="py/item/", limit=2, cursor=cursor)
        scanned |= {record.key: record.value for record in page.records}
        cursor = page.next_
    assert scanned == {put.key: put.value for put in puts}
    explained = explain.sync(client=client, key="py/item/2")
    assert [(replica.node, replica.copy.version) for replica in explained.replicas] == [("n1", answers[2].version)]


every_module_can_be_imported()
a_key_is_deleted_by_the_query_or_by_the_body()
a_compare_and_set_keeps_the_expiry_that_was_set_later()
a_counter_gets_its_expiry_when_it_is_created_and_other_values_stay()
what_a_batch_writes_is_scanned_and_explained()
