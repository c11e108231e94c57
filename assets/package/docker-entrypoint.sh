#!/bin/sh
# Takes the arguments and the environment of the official Consul image:
#   agent [FLAGS]      an agent on CONSUL_DATA_DIR and CONSUL_CONFIG_DIR
#   VERB [FLAGS]       any other verb of the agent
#   PROGRAM [...]      anything else that is in the image
# install.md lists the variables.
set -euf
data=${CONSUL_DATA_DIR:-/consul/data}
config=${CONSUL_CONFIG_DIR:-/consul/config}

# address_of INTERFACE VARIABLE: prints the first IPv4 address, or exits with an error.
address_of() {
    ip -o -4 addr show dev "$1" 2>/dev/null | awk '{ sub("/.*", "", $4); print $4; exit }' | grep . ||
        { echo "$2: interface $1 has no IPv4 address" >&2; exit 1; }
}

if [ -n "${CONSUL_LOCAL_CONFIG:-}" ]; then
    printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
fi

case ${1:-} in
    agent)
        shift
        if [ -z "${CONSUL_BIND:-}" ] && [ -n "${CONSUL_BIND_INTERFACE:-}" ]; then
            CONSUL_BIND=-bind=$(address_of "$CONSUL_BIND_INTERFACE" CONSUL_BIND_INTERFACE)
        fi
        if [ -z "${CONSUL_CLIENT:-}" ] && [ -n "${CONSUL_CLIENT_INTERFACE:-}" ]; then
            CONSUL_CLIENT=-client=$(address_of "$CONSUL_CLIENT_INTERFACE" CONSUL_CLIENT_INTERFACE)
        fi
        # shellcheck disable=SC2086 # each holds flags
        set -- consul agent "-data-dir=$data" "-config-dir=$config" ${CONSUL_BIND:-} ${CONSUL_CLIENT:-} "$@"
        ;;
    -*) set -- consul "$@" ;;
    '') set -- consul --help ;;
    consul) ;;
    *) if consul "$1" --help >/dev/null 2>&1; then set -- consul "$@"; fi ;;
esac

# Consul: CONSUL_DISABLE_PERM_MGMT and CONSUL_ALLOW_PRIVILEGED_PORTS count when they are set, even to nothing.
if [ "$1" != consul ] || [ -n "${CONSUL_DISABLE_PERM_MGMT+set}" ]; then
    exec "$@"
fi

if [ "$(id -u)" != 0 ]; then
    if [ "${CONSUL_UID:-$(id -u)}:${CONSUL_GID:-$(id -g)}" != "$(id -u):$(id -g)" ]; then
        echo "CONSUL_UID and CONSUL_GID need a container that starts as root: remove them, or --user" >&2
        exit 1
    fi
    if [ -n "${CONSUL_ALLOW_PRIVILEGED_PORTS+set}" ]; then
        echo "CONSUL_ALLOW_PRIVILEGED_PORTS has no effect unless the container starts as root" >&2
    fi
    exec "$@"
fi

user=${CONSUL_UID:-$(id -u consul)}
group=${CONSUL_GID:-$(id -g consul)}
# A missing configuration directory stays an error: an empty one would start the agent without its ACLs.
mkdir -p "$data"
# Mounted directories belong to root, so they are given to the agent's user.
for directory in "$data" "$config"; do
    owner=$(stat -c %u "$directory/")
    [ "$owner" = "$user" ] || chown -R "$user:$group" "$directory/"
done
if [ -n "${CONSUL_ALLOW_PRIVILEGED_PORTS+set}" ]; then
    set -- --inh-caps +net_bind_service --ambient-caps +net_bind_service "$@"
fi
# setpriv is called by its path, because BusyBox has one of the same name that cannot change the user.
exec /usr/bin/setpriv --reuid "$user" --regid "$group" --clear-groups "$@"
