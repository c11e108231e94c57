#!/bin/sh
# Takes the arguments and the environment of the official Consul image:
#   agent [FLAGS]      an agent on /consul/data and /consul/config
#   VERB [FLAGS]       any other verb of the agent
#   PROGRAM [...]      anything else that is in the image
# CONSUL_BIND_INTERFACE and CONSUL_CLIENT_INTERFACE name interfaces whose IPv4 address is bound;
# CONSUL_LOCAL_CONFIG is configuration as JSON.
set -eu
data=/consul/data config=/consul/config

# address_of INTERFACE VARIABLE: prints the first IPv4 address, or exits with an error.
address_of() {
    found=$(ip -o -4 addr show dev "$1" 2>/dev/null | awk '{ sub("/.*", "", $4); print $4; exit }') || true
    [ -n "$found" ] || { echo "$2: interface $1 has no IPv4 address" >&2; exit 1; }
}

case ${1:-} in
    agent)
        shift
        if [ -n "${CONSUL_CLIENT_INTERFACE:-}" ]; then
            address_of "$CONSUL_CLIENT_INTERFACE" CONSUL_CLIENT_INTERFACE
            set -- "-client=$found" "$@"
        fi
        if [ -n "${CONSUL_BIND_INTERFACE:-}" ]; then
            address_of "$CONSUL_BIND_INTERFACE" CONSUL_BIND_INTERFACE
            set -- "-bind=$found" "$@"
        fi
        set -- consul agent "-data-dir=$data" "-config-dir=$config" "$@"
        ;;
    -*) set -- consul "$@" ;;
    '') set -- consul --help ;;
    consul) ;;
    *) if consul "$1" --help >/dev/null 2>&1; then set -- consul "$@"; fi ;;
esac

if [ "$1" = consul ]; then
    if [ -n "${CONSUL_LOCAL_CONFIG:-}" ]; then
        printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
    fi
    if [ "$(id -u)" = 0 ]; then
        # Mounted directories belong to root.
        for directory in "$data" "$config"; do
            [ "$(stat -c %u "$directory")" = "$(id -u consul)" ] || chown -R consul:consul "$directory"
        done
        # shellcheck disable=SC2016 # expanded by the inner shell
        exec su -p -s /bin/sh -- consul -c 'exec "$0" "$@"' "$@"
    fi
fi
exec "$@"
