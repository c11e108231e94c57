"""Transactions on keys and the catalog."""

from typing import Any

from conformance.steps import (
    blocking,
    client,
    dns,
    http,
    one_server,
    section,
)

hosts = 2

one_server()
client("n2", "two")


def kv(verb: str, key: str, **more: Any) -> dict[str, Any]:
    return {"KV": {"Verb": verb, "Key": key, **more}}


def txn(*ops: dict[str, Any], query: str = "", host: str = "n1", **options: Any) -> None:
    verbs = ", ".join(f"{kind} {fields.get('Verb')}" for op in ops for kind, fields in op.items())
    options.setdefault("title", f"txn{query} {verbs[:110]}")
    http(host, "PUT /v1/txn" + query, body=list(ops), **options)


# The wording of JSON errors is not compared.
DECODER: dict[str, Any] = dict(status=400, text=True, sub=[(r"(?<=Failed to parse body: ).*", "<reason>")])


section("keys: what each verb answers")
txn(kv("set", "t/a", Value="YQ==", Flags=42), status=200)
txn(kv("set", "t/b", Value=""), kv("set", "t/c"), kv("get", "t/a"), kv("get", "t/b"), status=200)
txn(kv("get-tree", "t/"), status=200)
txn(kv("get-tree", "none/"))
txn(kv("get", "t/a"), kv("check-not-exists", "t/none"), status=200)
txn(kv("check-not-exists", "t/a"), status=409)
http("n1", "GET /v1/kv/t/a", save={"ia": "0.ModifyIndex"}, status=200)
txn(kv("check-index", "t/a", Index="{ia}"), status=200)
txn(kv("cas", "t/a", Value="Yg==", Index="{ia}"), kv("get", "t/a"), status=200)
txn(kv("cas", "t/new", Value="Yg==", Index=0), status=200)
txn(kv("cas", "t/new", Value="Yg==", Index=0), status=409)
txn(kv("cas", "t/a", Value="Yg==", Index="{ia}"), status=409)
txn(kv("check-index", "t/a", Index="{ia}"), status=409)
txn(kv("check-index", "t/none", Index=5), status=409)
txn(kv("delete-cas", "t/a", Index="{ia}"), status=409)
http("n1", "GET /v1/kv/t/a", save={"ia": "0.ModifyIndex"}, status=200)
txn(kv("delete-cas", "t/a", Index="{ia}"), status=200)
txn(kv("delete", "t/a"), kv("delete", "t/new"), status=200)
txn(kv("delete-tree", "t/"), kv("check-not-exists", "t/b"), status=200)
http("n1", "GET /v1/kv/t?recurse", status=404)

section("keys: locks")
http("n1", "PUT /v1/session/create", body={"LockDelay": "0s"}, status=200, save={"s1": "ID"})
http("n1", "PUT /v1/session/create", body={"LockDelay": "0s"}, status=200, save={"s2": "ID"})
txn(kv("lock", "l/1", Value="YQ==", Session="{s1}"), kv("lock", "l/2", Value="YQ==", Session="{s1}"), status=200)
txn(kv("lock", "l/3", Value="YQ==", Session="{s2}"), kv("lock", "l/2", Value="YQ==", Session="{s2}"), status=409)
http("n1", "GET /v1/kv/l?recurse", status=200, expect=lambda r: len(r.json) == 2)
txn(kv("check-session", "l/1", Session="{s1}"), kv("get", "l/1"), status=200)
txn(kv("check-session", "l/1", Session="{s2}"), status=409)
txn(kv("check-session", "l/none", Session="{s1}"), status=409)
txn(
    kv("check-session", "l/1", Session="{s1}"),
    kv("set", "l/1", Value="Yg=="),
    kv("set", "l/owner", Value="Yg=="),
    status=200,
)
txn(kv("unlock", "l/1", Session="{s2}"), status=409)
txn(kv("unlock", "l/1", Value="Yw==", Session="{s1}"), kv("get", "l/1"), status=200)
txn(kv("lock", "l/1", Value="YQ==", Session="00000000-0000-0000-0000-000000000001"))
txn(kv("lock", "l/1", Value="YQ=="))

section("one failed operation rolls back all")
txn(
    kv("set", "r/1", Value="YQ=="),
    kv("delete", "l/1"),
    kv("get", "r/none"),
    kv("check-index", "r/1", Index=1),
    status=409,
)
http("n1", "GET /v1/kv/r?recurse", status=404)
http("n1", "GET /v1/kv/l/1?raw", status=200)
http("n1", "GET /v1/kv/l/1", save={"idx": "header:X-Consul-Index"})
blocking(
    http("n1", "GET /v1/kv/l/1?index={idx}&wait=20s", timeout=30),
    trigger=http("n1", "PUT /v1/txn", body=[kv("set", "r/1"), kv("set", "l/1", Value="ZA==")]),
)
http(
    "n1",
    "GET /v1/kv/?recurse",
    see=lambda v: [len({k["ModifyIndex"] for k in v if k["Key"] in ("r/1", "l/1")}), len(v)],
)

section("nodes, services, checks")
NODE = {
    "Node": "ext",
    "Address": "10.0.0.9",
    "Datacenter": "dc1",
    "TaggedAddresses": {"lan": "10.0.0.9"},
    "Meta": {"rack": "r1"},
}
txn({"Node": {"Verb": "set", "Node": NODE}}, status=200)
txn(
    {
        "Service": {
            "Verb": "set",
            "Node": "ext",
            "Service": {"ID": "web1", "Service": "web", "Tags": ["a"], "Port": 80, "Meta": {"v": "1"}},
        }
    },
    {"Check": {"Verb": "set", "Check": {"Node": "ext", "CheckID": "alive", "Name": "alive", "Status": "passing"}}},
    {
        "Check": {
            "Verb": "set",
            "Check": {
                "Node": "ext",
                "CheckID": "web",
                "Name": "web",
                "Status": "warning",
                "ServiceID": "web1",
                "Output": "slow",
                "Notes": "n",
            },
        }
    },
    kv("set", "seen/ext", Value="YQ=="),
    status=200,
)
txn(
    {"Node": {"Verb": "get", "Node": {"Node": "ext"}}},
    {"Service": {"Verb": "get", "Node": "ext", "Service": {"ID": "web1"}}},
    {"Check": {"Verb": "get", "Check": {"Node": "ext", "CheckID": "web"}}},
    status=200,
)
http("n2", "GET /v1/health/service/web", status=200)
http("n1", "GET /v1/catalog/node/ext", status=200, save={"in": "Node.ModifyIndex", "is": "Services.web1.ModifyIndex"})
http("n1", "GET /v1/health/checks/web", status=200, save={"ic": "0.ModifyIndex"})
txn({"Node": {"Verb": "cas", "Node": {**NODE, "Meta": {"rack": "r2"}, "ModifyIndex": "{in}"}}}, status=200)
txn({"Node": {"Verb": "cas", "Node": {**NODE, "ModifyIndex": "{in}"}}}, status=409)
txn(
    {
        "Service": {
            "Verb": "cas",
            "Node": "ext",
            "Service": {"ID": "web1", "Service": "web", "Port": 81, "ModifyIndex": "{is}"},
        }
    },
    status=200,
)
txn(
    {
        "Service": {
            "Verb": "cas",
            "Node": "ext",
            "Service": {"ID": "web1", "Service": "web", "Port": 82, "ModifyIndex": "{is}"},
        }
    },
    status=409,
)
txn(
    {
        "Check": {
            "Verb": "cas",
            "Check": {
                "Node": "ext",
                "CheckID": "web",
                "Name": "web",
                "Status": "passing",
                "ServiceID": "web1",
                "ModifyIndex": "{ic}",
            },
        }
    },
    status=200,
)
txn(
    {
        "Check": {
            "Verb": "cas",
            "Check": {
                "Node": "ext",
                "CheckID": "web",
                "Name": "web",
                "Status": "critical",
                "ServiceID": "web1",
                "ModifyIndex": "{ic}",
            },
        }
    },
    status=409,
)
txn({"Check": {"Verb": "delete-cas", "Check": {"Node": "ext", "CheckID": "web", "ModifyIndex": "{ic}"}}}, status=409)
txn(
    {
        "Service": {
            "Verb": "delete-cas",
            "Node": "ext",
            "Service": {"ID": "web1", "Service": "web", "ModifyIndex": "{is}"},
        }
    },
    status=409,
)
txn({"Node": {"Verb": "delete-cas", "Node": {"Node": "ext", "ModifyIndex": "{in}"}}}, status=409)
http("n2", "GET /v1/health/service/web", status=200)
dns("n2", "web.service.consul", "SRV")
txn(
    {"Check": {"Verb": "delete", "Check": {"Node": "ext", "CheckID": "web"}}},
    {"Service": {"Verb": "delete", "Node": "ext", "Service": {"ID": "web1"}}},
    status=409,
    title="a service is deleted by its name and ID",
)
txn(
    {"Check": {"Verb": "delete", "Check": {"Node": "ext", "CheckID": "web"}}},
    {"Service": {"Verb": "delete", "Node": "ext", "Service": {"ID": "web1", "Service": "web"}}},
    status=200,
)
http("n1", "GET /v1/catalog/node/ext", status=200, expect=lambda r: r.json["Services"] == {})
txn({"Node": {"Verb": "delete", "Node": {"Node": "ext"}}}, kv("delete", "seen/ext"), status=200)
http("n1", "GET /v1/catalog/node/ext", expect=lambda r: r.json is None, title="the deleted node")

section("nodes, services, checks that are not there")
txn({"Node": {"Verb": "get", "Node": {"Node": "no"}}}, status=409)
txn({"Service": {"Verb": "get", "Node": "one", "Service": {"ID": "no"}}}, status=409)
txn({"Check": {"Verb": "get", "Check": {"Node": "one", "CheckID": "no"}}}, status=409)
txn({"Node": {"Verb": "delete", "Node": {"Node": "no"}}})
txn({"Service": {"Verb": "delete", "Node": "no", "Service": {"ID": "no", "Service": "no"}}})
txn({"Check": {"Verb": "delete", "Check": {"Node": "no", "CheckID": "no"}}})
txn(
    {"Service": {"Verb": "set", "Node": "no", "Service": {"Service": "web"}}},
    {"Check": {"Verb": "set", "Check": {"Node": "no", "CheckID": "c", "Name": "c"}}},
    kv("set", "never"),
    status=409,
)
http("n1", "GET /v1/kv/never", status=404)

section("read-only, with ?stale and ?consistent")
txn(kv("get", "l/1"), status=200)
txn(kv("get", "l/1"), host="n2", status=200)
for query in "?stale", "?consistent", "?dc=dc1", "?stale&consistent", "?dc=nope":
    txn(kv("get", "l/1"), kv("get-tree", "l/"), query=query, host="n2")
txn(kv("get", "l/none"), query="?stale", status=409)
txn(kv("set", "l/1", Value="ZQ=="), kv("get", "l/1"), query="?stale", status=200)

section("limits and refusals")
txn(
    *[kv("set", f"many/{i:02}") for i in range(64)],
    title="64 operations",
    see=lambda v: [len(v["Results"]), v["Errors"]],
    status=200,
)
txn(*[kv("set", f"more/{i:02}") for i in range(129)], title="129 operations", status=413)
http("n1", "GET /v1/kv/more?recurse", status=404)
txn(kv("set", "big", Value="A" * 699052), title="a value of 512 KiB and more", status=413)
txn(
    kv("set", "big/1", Value="A" * 400000),
    kv("set", "big/2", Value="A" * 400000),
    title="two values of 300 kB",
    status=413,
)
txn(kv("set", ""), title="no key")
txn(kv("", "a"), title="no verb")
txn(kv("SET", "upper"), title="an upper case verb")
txn({"Node": {"Verb": "lock", "Node": {"Node": "a"}}}, title="a verb that nodes do not have")
txn({"Service": {"Verb": "nope", "Node": "one", "Service": {"Service": "a"}}})
txn({"Check": {"Verb": "nope", "Check": {"Node": "one", "CheckID": "a"}}})
txn({"Bogus": {"Verb": "set"}}, title="an unknown kind", **DECODER)
txn(kv("set", "a", Value="not base64"), title="a value that is not base64", **DECODER)
txn(kv("set", "a", Value=5), title="a value that is a number", **DECODER)
http("n1", "PUT /v1/txn", body='{"KV": {}}', title="an object, not a list", **DECODER)
http("n1", "PUT /v1/txn", body="", title="no body", **DECODER)
for method in "GET", "POST", "DELETE":
    http("n1", method + " /v1/txn", status=405)
