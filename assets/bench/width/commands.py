"""The rows of the agent's commands and the console's verbs. `inventory` fails if one has none."""

from bench.width.rows import Command, Verb

# The cost of any command that asks a server.
EMPTY = Command("catalog datacenters")

COMMANDS = """
    acl auth-method create -name $name -type jwt -config @$method_file
    acl auth-method delete -name $new_method
    acl auth-method list
    acl auth-method read -name $method
    acl auth-method update -name $new_method -description changed
    acl binding-rule create -method $new_method -bind-name $name
    acl binding-rule delete -id $new_binding_rule
    acl binding-rule list
    acl binding-rule read -id $binding_rule
    acl binding-rule update -id $new_binding_rule -description changed
    acl policy create -name $name -rules 'operator = "read"'
    acl policy delete -id $new_policy
    acl policy list
    acl policy read -name $policy_name
    acl policy update -id $new_policy -description changed
    acl role create -name $name -policy-name $policy_name
    acl role delete -id $new_role
    acl role list
    acl role read -name $role_name
    acl role update -id $new_role -policy-name $policy_name
    acl set-agent-token replication $name
    acl token clone -id $token
    acl token create -policy-name $policy_name
    acl token delete -id $new_token
    acl token list
    acl token read -id $token
    acl token update -id $new_token -policy-name $policy_name
    acl translate-rules 'key "" { policy = "read" }'
    catalog nodes
    catalog nodes -service $service
    catalog services
    catalog services -tags
    connect ca get-config
    connect ca set-config -config-file $ca_file
    event -name $name
    info
    join $server
    keygen
    keyring -list -http-addr $server:8500
    kv delete $new_key
    kv export config/
    kv get $key
    kv get -recurse $folder
    kv put $key $name
    lock scratch/$name true
    login -method $method -bearer-token-file $bearer_file -token-sink-file $name.token
    logout -token $new_login
    maint
    members
    operator autopilot get-config
    operator autopilot set-config -max-trailing-logs 250
    operator raft list-peers
    rtt $node $other_node
    services deregister -id $new_local
    services register $service_file
    tls ca create -domain $name
    tls cert create -client -ca $new_ca.pem -key $new_ca-key.pem -dc $name
    validate -quiet $config_file
    version
    watch -type service -service $service
"""

SLOW_COMMANDS = """
    exec -wait 100ms -wait-repl 10ms true
    kv import @$import_file
    reload
    snapshot inspect $snapshot_file
    snapshot save $name.snap
"""

OWN_COMMANDS = """
    acl templated-policy list
    acl templated-policy preview -name builtin/service -var name:$name
    acl templated-policy read -name builtin/service
    data path -config-dir $config_directory
    kv history $new_deleted_key
    kv restore -index $written_index $new_deleted_key
    operator autopilot state
    operator usage instances
    secure init $name
    secure issue -client $new_secured
    secure renew $new_secured
    troubleshoot ports -host $server -ports 8300,8500
"""

VERBS = """
    status
    doctor
    top
    datacenters
    datacenters $service
    discover
    wait --leader
    wait instances --filter service=$service --count 1
    why $token key:read $key
    who-may key:write $key
    dns $service
    search $service
    search $folder key7
    diff $folder file:$snapshot_file
    denied
    backup $name
    export $name
    plan $new_export
    plan $new_export --folder $folder
    report $name.html
    config
    completion bash
    get members
    get raft
    get elections
    get services
    get events
    get changes
    get metrics
    get sessions
    get tokens
    get policies
    get roles
    get binding-rules
    get locks
    get catalog-nodes
    get instances
    get queries
    get intentions
    get config-entries
"""

# Replaces all indexes and caches, so it is measured last.
RESTORE = Command("snapshot restore $snapshot_file", calls_max=1)


def lines(text: str) -> list[str]:
    return [line.strip() for line in text.strip().splitlines()]


def commands() -> list[Command]:
    return [
        EMPTY,
        *map(Command, lines(COMMANDS)),
        *(Command(text, is_own=True) for text in lines(OWN_COMMANDS)),
        Command("snapshot decode $snapshot_file", is_own=True, calls_max=1),
        *(Command(text, calls_max=1) for text in lines(SLOW_COMMANDS)),
    ]


def verbs() -> list[Verb]:
    # The only verb that writes is the last.
    return [*map(Verb, lines(VERBS)), Verb("impact $node", exit_codes=(0, 2, 3)), Verb("apply --yes $import_file")]
