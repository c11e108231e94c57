"""The key-value store, by HTTP and command."""

from conformance.steps import (
    cli,
    file,
    http,
    one_server,
    section,
    sleep,
)

hosts = 1

one_server()

section("keys that are not there")
http("n1", "GET /v1/kv/a", status=404)
http("n1", "GET /v1/kv/a?raw", status=404)
http("n1", "GET /v1/kv/?recurse", status=404)
http("n1", "GET /v1/kv/?keys")
http("n1", "DELETE /v1/kv/a", status=200)
http("n1", "GET /v1/kv/", status=400)
http("n1", "GET /v1/kv", status=301)
http("n1", "PUT /v1/kv/", status=400)

section("put and get")
http("n1", "PUT /v1/kv/a", body="one", status=200)
http("n1", "GET /v1/kv/a", status=200)
http("n1", "GET /v1/kv/a?raw", status=200)
http("n1", "GET /v1/kv/a?pretty", status=200, text=True, sub=[(r'(Create|Modify)Index": \d+', r'\1Index": <index>')])
http("n1", "PUT /v1/kv/b?flags=42", body="", status=200)
http("n1", "GET /v1/kv/b", status=200)
http("n1", "GET /v1/kv/b?raw", status=200)
http("n1", "PUT /v1/kv/c?flags=x", body="", status=500)
http("n1", "PUT /v1/kv/c?flags=18446744073709551615", body="max")
http("n1", "GET /v1/kv/c")
http("n1", "PUT /v1/kv/dir/one", body="1")
http("n1", "PUT /v1/kv/dir/two", body="2")
http("n1", "PUT /v1/kv/dir/sub/three", body="3")
http("n1", "PUT /v1/kv/dir/sub/", body="")
http("n1", "PUT /v1/kv/weird%20key%2Fx%C3%A9", body="w")
http("n1", "GET /v1/kv/weird%20key%2Fx%C3%A9")
http("n1", "PUT /v1/kv/<script>", body="<b>&")
http("n1", "GET /v1/kv/<script>")
http("n1", "GET /v1/kv/<script>?raw")

section("recurse, keys, separator")
http("n1", "GET /v1/kv/dir?recurse", status=200)
http("n1", "GET /v1/kv/dir/?recurse", status=200)
http("n1", "GET /v1/kv/?recurse", status=200)
http("n1", "GET /v1/kv/nope?recurse", status=404)
http("n1", "GET /v1/kv/dir/?keys", status=200)
http("n1", "GET /v1/kv/dir/?keys&separator=/", status=200)
http("n1", "GET /v1/kv/dir?keys&separator=/", status=200)
http("n1", "GET /v1/kv/?keys&separator=/", status=200)
http("n1", "GET /v1/kv/nope?keys")

section("check and set")
http("n1", "PUT /v1/kv/cas?cas=0", body="first", expect=lambda r: r.text.strip() == "true")
http("n1", "PUT /v1/kv/cas?cas=0", body="second", expect=lambda r: r.text.strip() == "false")
http("n1", "PUT /v1/kv/cas?cas=x", body="second", status=500)
http("n1", "GET /v1/kv/cas", save={"idx": "0.ModifyIndex"})
http("n1", "PUT /v1/kv/cas?cas={idx}", body="third", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/cas?raw")
http("n1", "DELETE /v1/kv/cas?cas={idx}", expect=lambda r: r.text.strip() == "false")
http("n1", "DELETE /v1/kv/cas?cas=0")
http("n1", "GET /v1/kv/cas", save={"idx": "0.ModifyIndex"})
http("n1", "DELETE /v1/kv/cas?cas={idx}", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/cas", status=404)

section("delete")
http("n1", "DELETE /v1/kv/dir/sub?recurse", status=200)
http("n1", "GET /v1/kv/dir?keys", status=200)
http("n1", "DELETE /v1/kv/?recurse&cas=1")
http("n1", "POST /v1/kv/a", status=405)
http("n1", "PATCH /v1/kv/a", status=405)
http("n1", "HEAD /v1/kv/a")
http("n1", "OPTIONS /v1/kv/a")
http("n1", "PUT /v1/kv/big", body="x" * 524288, status=200)
http("n1", "PUT /v1/kv/big", body="x" * 524289, status=413)

section("sessions")
http(
    "n1",
    "PUT /v1/session/create",
    body={"Name": "lock", "TTL": "600s", "LockDelay": "1s"},
    status=200,
    save={"sid": "ID"},
)
http("n1", "GET /v1/session/info/{sid}", status=200)
http("n1", "GET /v1/session/node/one", status=200)
http("n1", "GET /v1/session/list", status=200)
http("n1", "PUT /v1/session/renew/{sid}", status=200)
http("n1", "PUT /v1/session/renew/00000000-0000-0000-0000-000000000000", status=404)
http("n1", "GET /v1/session/info/00000000-0000-0000-0000-000000000000", status=200)
http("n1", "GET /v1/session/info/nope")
http("n1", "GET /v1/session/node/nope", status=200)
http("n1", "PUT /v1/session/create", body="", status=200, save={"sid2": "ID"})
http("n1", "GET /v1/session/info/{sid2}", status=200)
http("n1", "PUT /v1/session/create", body={"TTL": "1s"})
http("n1", "PUT /v1/session/create", body={"TTL": "x"})
http("n1", "PUT /v1/session/create", body={"Behavior": "x"})
http("n1", "PUT /v1/session/create", body={"Node": "nope"})
http("n1", "PUT /v1/session/create", body={"Checks": ["nope"]})
http("n1", "PUT /v1/session/create", body="{")
http("n1", "GET /v1/session/create", status=405)
http("n1", "PUT /v1/session/destroy/")
http("n1", "GET /v1/session/info/")

section("locks")
http("n1", "PUT /v1/kv/lock?acquire={sid}", body="mine", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/lock", status=200)
http("n1", "PUT /v1/kv/lock?acquire={sid2}", body="no", expect=lambda r: r.text.strip() == "false")
http("n1", "PUT /v1/kv/lock?acquire={sid}", body="mine again", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/lock", status=200)
http("n1", "PUT /v1/kv/lock?release={sid2}", body="", expect=lambda r: r.text.strip() == "false")
http("n1", "PUT /v1/kv/lock?release={sid}", body="free", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/lock", status=200)
http("n1", "PUT /v1/kv/lock?acquire={sid}", body="x", expect=lambda r: r.text.strip() == "true")
http("n1", "GET /v1/kv/lock", status=200)
http("n1", "PUT /v1/kv/lock?acquire=nope", body="x")
http("n1", "PUT /v1/kv/lock?acquire=00000000-0000-0000-0000-000000000000", body="x")
http("n1", "PUT /v1/session/destroy/{sid}", status=200)
http("n1", "PUT /v1/session/destroy/{sid}", status=200)
http("n1", "GET /v1/kv/lock", status=200)
http("n1", "PUT /v1/kv/lock?acquire={sid2}", body="too early", expect=lambda r: r.text.strip() == "false")
sleep(1.3)
http("n1", "PUT /v1/kv/lock?acquire={sid2}", body="now", expect=lambda r: r.text.strip() == "true")

section("transactions")
http(
    "n1",
    "PUT /v1/txn",
    status=200,
    body=[
        {"KV": {"Verb": "set", "Key": "t/a", "Value": "YQ==", "Flags": 1}},
        {"KV": {"Verb": "set", "Key": "t/b", "Value": "Yg=="}},
        {"KV": {"Verb": "get", "Key": "t/a"}},
        {"KV": {"Verb": "get-tree", "Key": "t/"}},
        {"KV": {"Verb": "check-not-exists", "Key": "t/z"}},
    ],
)
http("n1", "PUT /v1/txn", status=200, body=[{"KV": {"Verb": "get", "Key": "t/a"}}])
http("n1", "PUT /v1/txn", status=409, body=[{"KV": {"Verb": "get", "Key": "t/none"}}])
http(
    "n1",
    "PUT /v1/txn",
    status=409,
    body=[
        {"KV": {"Verb": "set", "Key": "t/c", "Value": "Yw=="}},
        {"KV": {"Verb": "check-index", "Key": "t/a", "Index": 3}},
    ],
)
http("n1", "GET /v1/kv/t/c", status=404)
http("n1", "PUT /v1/txn", body=[{"KV": {"Verb": "cas", "Key": "t/a", "Index": 1, "Value": "eA=="}}])
http("n1", "PUT /v1/txn", body=[{"KV": {"Verb": "nope", "Key": "t/a"}}], title="an unknown verb")
http("n1", "PUT /v1/txn", body=[{"KV": {"Verb": "set", "Key": "t/a", "Value": "!!"}}])
http("n1", "PUT /v1/txn", body=[{}])
http("n1", "PUT /v1/txn", body=[])
http("n1", "PUT /v1/txn", body="{", status=400)
http("n1", "PUT /v1/txn", body=[{"KV": {"Verb": "get", "Key": "t/a"}}] * 129, title="129 operations", status=413)
http("n1", "PUT /v1/txn", status=200, body=[{"KV": {"Verb": "delete-tree", "Key": "t/"}}])
http("n1", "GET /v1/txn", status=405)
http("n1", "GET /v1/kv/t?recurse", status=404)
http("n1", "PUT /v1/txn", status=200, body=[{"Node": {"Verb": "get", "Node": {"Node": "one"}}}])
http(
    "n1",
    "PUT /v1/txn",
    status=200,
    body=[
        {"Node": {"Verb": "set", "Node": {"Node": "tx", "Address": "10.0.0.9"}}},
        {"Service": {"Verb": "set", "Node": "tx", "Service": {"ID": "s", "Service": "s", "Port": 1}}},
        {"Check": {"Verb": "set", "Check": {"Node": "tx", "CheckID": "c", "Name": "c", "Status": "passing"}}},
    ],
)
http("n1", "GET /v1/catalog/node/tx", status=200)

section("the kv command")
cli("n1", "kv put cmd/one 1", exit=0)
cli("n1", "kv put -flags=7 cmd/two @-", stdin="from stdin")
cli("n1", "kv put cmd/three -", stdin="from stdin", exit=0)
cli("n1", "kv get cmd/one", exit=0)
cli("n1", "kv get -detailed cmd/one", exit=0, sub=[(r"^((?:Create|Modify)Index\s+)\d+", r"\1<index>")])
cli("n1", "kv get -recurse cmd", exit=0)
cli("n1", "kv get -keys -separator= cmd", exit=0)
cli("n1", "kv get -base64 cmd/one", exit=0)
cli("n1", "kv get nope", exit=1)
cli("n1", "kv get", exit=1)
cli("n1", "kv put -cas -modify-index=1 cmd/one 2", exit=1)
cli("n1", "kv put", exit=1)
cli("n1", "kv export cmd", exit=0)
file("n1", "import.json", '[{"key":"imp/a","flags":3,"value":"aGk="}]')
cli("n1", "kv import @{dir}/import.json", exit=0)
cli("n1", "kv get imp/a", exit=0)
cli("n1", "kv delete cmd/one", exit=0)
cli("n1", "kv delete -recurse cmd", exit=0)
cli("n1", "kv delete", exit=1)
cli("n1", "kv get -recurse cmd")
