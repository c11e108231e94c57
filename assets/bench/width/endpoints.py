"""The rows of the HTTP API and the web UI. `inventory` fails if an endpoint or a page has none."""

from dataclasses import replace

from bench.secured import DATACENTER
from bench.width.rows import Request


def words(text: str) -> list[str]:
    return text.split()


# The cost of any request that asks a server. The parameter makes each draw a first call.
EMPTY = Request("GET /v1/status/leader?$name")
EMPTY_AT_SERVER = replace(EMPTY, at_server=True)

READS = words("""
    acl/auth-method/$method acl/auth-methods acl/binding-rule/$binding_rule acl/binding-rules acl/policies
    acl/policy/$policy acl/policy/name/$policy_name acl/replication acl/role/$role acl/role/name/$role_name acl/roles
    acl/token/$token acl/token/self acl/tokens acl/tokens?policy=$policy agent/checks
    agent/checks?filter=ServiceName==%22$local%22 agent/connect/ca/leaf/$local agent/connect/ca/roots
    agent/health/service/id/$local agent/health/service/name/$local agent/host agent/members agent/metrics
    agent/metrics?format=prometheus agent/self agent/service/$local agent/services
    agent/services?filter=Service==%22$local%22 catalog/connect/$service catalog/datacenters catalog/node-services/$node
    catalog/node/$node catalog/nodes catalog/nodes?filter=Meta.rack==$rack catalog/nodes?near=$node
    catalog/nodes?node-meta=rack:$rack catalog/service/$service catalog/service/$exporter
    catalog/service/$exporter?filter=NodeMeta.rack==$rack catalog/service/$exporter?node-meta=rack:$rack
    catalog/service/$exporter?tag=host=$node catalog/services catalog/services?node-meta=rack:$rack
    connect/ca/configuration connect/ca/roots coordinate/datacenters coordinate/node/$node coordinate/nodes event/list
    health/checks/$service health/checks/$exporter health/connect/$service health/node/$node health/service/$service
    health/service/$service?cached health/service/$service?near=$node health/service/$service?passing
    health/service/$exporter health/service/$exporter?filter=Node.Meta.rack==$rack
    health/service/$exporter?node-meta=rack:$rack health/state/any health/state/any?filter=Status==critical
    health/state/any?node-meta=rack:$rack health/state/critical internal/ui/node/$node internal/ui/nodes
    internal/ui/nodes?filter=Meta.rack==$rack internal/ui/services kv/$key kv/$key?raw kv/$folder?keys
    kv/$folder?recurse kv/?keys&separator=/ kv/config/?keys&separator=/ kv/config/?keys kv/config/?recurse
    operator/autopilot/configuration operator/autopilot/health operator/raft/configuration query query/$query
    query/$query/execute query/$query/execute?near=$node query/$query/explain session/info/$session session/list
    session/node/$node status/peers
""")

OWN_READS = words("""
    acl/templated-policies acl/templated-policy/name/builtin/service agent/events?past=10
    agent/self-test/dns?service=$service agent/version catalog/services?filter=NodeMeta.rack==$rack changes
    changes/checks changes/checks-by-node changes/health internal/ui/catalog-overview kv-history/$key
    operator/autopilot/state operator/conditions operator/top operator/usage status/bootstrap
""")

# These are also measured with a token that may read only a part of the catalog and of the keys.
PARTIAL_READS = words("""
    catalog/nodes catalog/services health/service/$exporter health/state/any kv/?keys&separator=/
""")
PARTIAL_PAGES = words("""
    nodes services services/$exporter kv/ locks
""")

# The reads that a server answers in the same way as a client, or only on a client.
ONLY_AT_CLIENT = ("agent/checks", "agent/connect", "agent/health", "agent/service", "acl/", "operator/", "status/")

SERVICE = '{"Name": "$name", "Port": 80, "Check": {"TTL": "1h"}}'
QUERY = '{"Name": "$name", "Service": {"Service": "$service"}}'

OTHERS = [
    Request("PUT /v1/acl/auth-method", "$method_definition"),
    Request("PUT /v1/acl/auth-method/$new_method", "$method_definition"),
    Request("DELETE /v1/acl/auth-method/$new_method"),
    Request("PUT /v1/acl/binding-rule", '{"AuthMethod": "$new_method", "BindType": "role", "BindName": "$name"}'),
    Request("PUT /v1/acl/binding-rule/$new_binding_rule", '{"BindType": "role", "BindName": "$name"}'),
    Request("DELETE /v1/acl/binding-rule/$new_binding_rule"),
    Request("POST /v1/acl/login", '{"AuthMethod": "$method", "BearerToken": "$bearer_token"}', calls_max=20),
    Request("POST /v1/acl/logout?token=$new_login", calls_max=20),
    Request("PUT /v1/acl/policy", '{"Name": "$name", "Rules": "operator = \\"read\\""}'),
    Request("PUT /v1/acl/policy/$new_policy", '{"Name": "$name", "Rules": "operator = \\"read\\""}'),
    Request("DELETE /v1/acl/policy/$new_policy"),
    Request("PUT /v1/acl/role", '{"Name": "$name", "Policies": [{"ID": "$policy"}]}'),
    Request("PUT /v1/acl/role/$new_role", '{"Name": "$name", "Policies": [{"ID": "$policy"}]}'),
    Request("DELETE /v1/acl/role/$new_role"),
    Request("POST /v1/acl/rules/translate", 'key "$name" { policy = "read" }'),
    Request("POST /v1/acl/templated-policy/preview/builtin/service", '{"Name": "$name"}', is_own=True),
    Request("PUT /v1/acl/token", '{"Policies": [{"ID": "$policy"}]}'),
    Request("PUT /v1/acl/token/$new_token", '{"Policies": [{"ID": "$policy"}]}'),
    Request("PUT /v1/acl/token/$token/clone", "{}"),
    Request("DELETE /v1/acl/token/$new_token"),
    Request("PUT /v1/agent/check/pass/service:$local"),
    Request("PUT /v1/agent/check/update/service:$local", '{"Status": "passing"}'),
    Request("PUT /v1/agent/check/warn/$new_check", calls_max=10),
    Request("PUT /v1/agent/check/fail/$new_check", calls_max=10),
    Request("PUT /v1/agent/check/register", '{"Name": "$name", "TTL": "1h"}', calls_max=10),
    Request("PUT /v1/agent/check/deregister/$new_check", calls_max=10),
    Request("GET /v1/agent/events", until=b"snapshot-end", is_own=True, calls_max=10),
    Request("PUT /v1/agent/join/$server", calls_max=10),
    Request("PUT /v1/agent/maintenance?enable=false"),
    Request("GET /v1/agent/metrics/stream", until=b"", is_own=True, calls_max=10),
    Request("GET /v1/agent/monitor", until=b"", calls_max=10),
    Request("GET /v1/agent/self-test", is_own=True, calls_max=2),
    Request("PUT /v1/agent/service/register", SERVICE, calls_max=10),
    Request("PUT /v1/agent/service/maintenance/$new_local?enable=true", calls_max=10),
    Request("PUT /v1/agent/service/deregister/$new_local", calls_max=10),
    Request("PUT /v1/agent/token/replication", '{"Token": "$name"}'),
    Request("PUT /v1/catalog/register", '{"Node": "$name", "Address": "10.2.0.1"}', calls_max=10),
    Request("PUT /v1/catalog/deregister", '{"Node": "$new_node"}'),
    Request("PUT /v1/connect/ca/configuration", "$ca_configuration", calls_max=10),
    Request("PUT /v1/coordinate/update", '{"Node": "$node", "Coord": $coordinate}'),
    Request("PUT /v1/event/fire/$name", calls_max=10),
    Request("POST /v1/internal/acl/authorize", '[{"Resource": "key", "Segment": "$key", "Access": "read"}]'),
    Request("PUT /v1/kv-history/scratch/$name/", is_own=True, calls_max=10),
    Request("DELETE /v1/kv-history/$new_history", is_own=True, calls_max=10),
    Request("PUT /v1/kv-purge/$new_deleted_key", is_own=True),
    Request("GET /v1/kv-restore/$new_deleted_key?to-index=$written_index", is_own=True),
    Request("PUT /v1/kv-restore/$new_deleted_key?to-index=$written_index", is_own=True),
    Request("PUT /v1/kv/$key", "$name"),
    Request("PUT /v1/kv/scratch/$name?acquire=$session"),
    Request("DELETE /v1/kv/$new_key"),
    Request("DELETE /v1/kv/$new_key?recurse"),
    Request("PUT /v1/operator/autopilot/configuration", "$autopilot_configuration"),
    Request("GET /v1/operator/keyring", at_server=True, calls_max=2),
    Request("POST /v1/operator/keyring", '{"Key": "$other_gossip_key"}', at_server=True, calls_max=2),
    Request("PUT /v1/operator/keyring", '{"Key": "$gossip_key"}', at_server=True, calls_max=2),
    Request("DELETE /v1/operator/keyring", '{"Key": "$new_gossip_key"}', at_server=True, calls_max=2),
    Request("POST /v1/query", QUERY),
    Request("PUT /v1/query/$new_query", QUERY),
    Request("DELETE /v1/query/$new_query"),
    Request("PUT /v1/session/create", '{"Node": "$node", "Checks": []}'),
    Request("PUT /v1/session/renew/$new_session"),
    Request("PUT /v1/session/destroy/$new_session"),
    Request("GET /v1/snapshot", calls_max=3),
    Request("PUT /v1/txn", '[{"KV": {"Verb": "set", "Key": "$key", "Value": "eA=="}}]'),
    Request("PUT /v1/agent/reload", calls_max=2),
]

# Replaces all indexes and caches, so it is measured last.
RESTORE = Request("PUT /v1/snapshot", calls_max=1)

PAGES = words("""
    sign-in . nodes nodes/$node nodes/$client join services services?filter=status%3Ddown services/$service
    services/$exporter kv/ kv/config/ kv/$folder kv/$key/edit history?key=$key
    restore?key=$new_deleted_key&to-index=$written_index elections events sessions sessions/$session locks acls/tokens
    acls/policies acls/roles datacenters
""")


def read(path: str) -> Request:
    return Request(f"GET /v1/{path}", is_own=path in OWN_READS)


def page(path: str) -> Request:
    return Request(f"GET /ui/{DATACENTER}/{path.removeprefix('.')}", is_own=True)


def reads() -> list[Request]:
    partial = [replace(row, is_partial=True) for row in (*map(read, PARTIAL_READS), *map(page, PARTIAL_PAGES))]
    rows = [*map(read, READS + OWN_READS), *map(page, PAGES), *partial]
    at_both = [row for row in rows if not row.path.removeprefix("/v1/").startswith(ONLY_AT_CLIENT)]
    return [EMPTY, EMPTY_AT_SERVER, *rows, *(replace(row, at_server=True) for row in at_both)]
