#!/bin/sh
# Takes the arguments and the environment of the official Consul image:
#   [agent] FLAGS      an agent on CONSUL_DATA_DIR and CONSUL_CONFIG_DIR
#   VERB [FLAGS]       any other verb of the agent
#   PROGRAM [...]      anything else that is in the image
# install.md lists the variables. Runs with the tools of BusyBox and of Debian.
set -euf

# The first process must forward signals and reap orphans, also if another entrypoint ends by executing this one.
[ $$ != 1 ] || exec dumb-init /bin/sh "$0" "$@"

data=${CONSUL_DATA_DIR:-/consul/data}
config=${CONSUL_CONFIG_DIR:-/consul/config}
local_file=$config/local.json
# A last line of white space marks a local.json as written here, and leaves it valid JSON.
mark=$(printf ' \t \t')
# The directory that has CONSUL_LOCAL_CONFIG if local.json cannot.
private=''

fail() {
    echo "$*" >&2
    exit 1
}

# is_on VARIABLE VALUE: reads a switch that is set. Consul: an empty one is on, but so is `false`.
is_on() {
    case $(printf %s "$2" | tr -d ' \t\r' | tr '[:upper:]' '[:lower:]') in
        '' | 1 | t | true | y | yes | on) return 0 ;;
        0 | f | false | n | no | off) return 1 ;;
        *) fail "$1 is \"$2\": set it to true or false" ;;
    esac
}

# address_of INTERFACE VARIABLE: prints the first IPv4 address, or exits with an error.
address_of() {
    ip -o -4 addr show dev "$1" 2>/dev/null | awk '{ sub("/.*", "", $4); print $4; exit }' | grep . ||
        fail "$2: interface $1 has no IPv4 address"
}

# starts_agent PROGRAM [ARGUMENT]...
starts_agent() {
    case ${1##*/}:${2:-} in
        *:-h | *:-help | *:--help | *:-v | *:-version | *:--version) return 1 ;;
        consul: | consul:agent | consul:-* | agent: | agent:agent | agent:-* | console:agent) return 0 ;;
        *) return 1 ;;
    esac
}

# config_paths ARGUMENT...: prints the values of -config-dir and -config-file, one a line.
config_paths() {
    printf '%s\n' "$@" | sed -nE -e '/^--?config-(dir|file)$/{n;p;d;}' -e 's/^--?config-(dir|file)=//p'
}

# reads_local_file ARGUMENT...
reads_local_file() {
    config_paths "$@" | while IFS= read -r path; do readlink -f "$path" || true; done |
        grep -qFx -e "$(readlink -f "$config")" -e "$(readlink -f "$local_file")"
}

# write_local_config FILE: replaces it by a file that only the agent's user and group may read.
write_local_config() {
    new=$(mktemp "$1.XXXXXX") || return 1
    if printf '%s\n%s\n' "$CONSUL_LOCAL_CONFIG" "$mark" >"$new" && chmod 640 "$new"; then
        if [ "$(id -u)" = 0 ] && [ -z "$keeps_owners" ]; then
            chown -h "${CONSUL_UID:-$(id -u consul)}:${CONSUL_GID:-$(id -g consul)}" "$new" || true
        fi
        mv -f "$new" "$1" && return
    fi
    rm -f "$new"
    return 1
}

is_local_file_current() { [ "$(grep -svFx "$mark" "$local_file")" = "$(printf %s "$CONSUL_LOCAL_CONFIG")" ]; }

# Writes local.json unless it is the user's own, or read-only. Fails unless it then has CONSUL_LOCAL_CONFIG.
update_local_file() {
    if [ ! -L "$local_file" ] && { [ ! -e "$local_file" ] || grep -sqFx "$mark" "$local_file"; }; then
        write_local_config "$local_file" 2>/dev/null || true
    fi
    is_local_file_current
}

# Prints the agent's groups: its own, those of its user, and those of --group-add. Root's own groups are left out.
groups_of_agent() {
    {
        echo "$group"
        [ -z "$name" ] || id -G "$name" | tr ' ' '\n' | grep -vFx "$(id -g "$name")" || true
        id -G | tr ' ' '\n' | grep -vFx "$(id -G root | tr ' ' '\n')" || true
    } | sort -u | tr '\n' , | sed 's/,$//'
}

# as_agent [OPTION OF SETPRIV]... PROGRAM [ARGUMENT]...
as_agent() { "$setpriv" --reuid "$user" --regid "$group" --groups "$groups" "$@"; }

# with_chown PROGRAM [ARGUMENT]...: runs it as root, and if that fails, as the agent's user with the capability CHOWN.
# Without DAC_OVERRIDE, root cannot enter a closed directory, but its new owner can.
with_chown() { "$@" || as_agent --inh-caps +chown --ambient-caps +chown "$@"; } 2>/dev/null

# Gives the data directory to the agent's user, with all that root has put there, such as a snapshot.
# An error does not matter here: the agent names a file that it needs and cannot use.
own_data() {
    mkdir -p "$data" 2>/dev/null || true
    with_chown find "$data/" -maxdepth 0 ! -user "$user" -exec chown "$user:$group" {} + || true
    # The configuration may be inside it, or be the same directory, also by another mount.
    # A directory changes its owner before it is entered.
    with_chown find "$data/" -xdev -type d -exec test {} -ef "$config" \; -prune \
        -o -type d ! -user "$user" -exec chown -h "$user:$group" {} \; \
        -o ! -user "$user" -exec chown -h "$user:$group" {} + || true
}

# Gives the configuration directory, but no file in it, to the agent's user if that cannot use it otherwise.
# A missing directory stays an error of the agent: an empty one would start it without its ACLs.
open_config() {
    # A command such as `tls ca create` writes into its working directory.
    if [ "$PWD" = "${config%/}" ]; then access=-w; else access=-r; fi
    if ! as_agent test "$access" "$config/."; then
        with_chown chown "$user:$group" "$config/" || true
    fi
}

keeps_owners='' binds_privileged_ports=''
if is_on CONSUL_DISABLE_PERM_MGMT "${CONSUL_DISABLE_PERM_MGMT-false}"; then keeps_owners=1; fi
if is_on CONSUL_ALLOW_PRIVILEGED_PORTS "${CONSUL_ALLOW_PRIVILEGED_PORTS-false}"; then binds_privileged_ports=1; fi

case ${1:-} in
    '') set -- consul --help ;;
    -h | -help | --help | -v | -version | --version) set -- consul "$@" ;;
    agent | -*)
        # Without `agent`, the default must not override a data_dir of the configuration.
        if [ "$1" = agent ]; then shift; data_flag=$data; else data_flag=${CONSUL_DATA_DIR:-}; fi
        if [ -z "${CONSUL_BIND:-}" ] && [ -n "${CONSUL_BIND_INTERFACE:-}" ]; then
            CONSUL_BIND=-bind=$(address_of "$CONSUL_BIND_INTERFACE" CONSUL_BIND_INTERFACE)
        fi
        if [ -z "${CONSUL_CLIENT:-}" ] && [ -n "${CONSUL_CLIENT_INTERFACE:-}" ]; then
            CONSUL_CLIENT=-client=$(address_of "$CONSUL_CLIENT_INTERFACE" CONSUL_CLIENT_INTERFACE)
        fi
        # shellcheck disable=SC2086 # each holds flags
        set -- "-config-dir=$config" ${CONSUL_BIND:-} ${CONSUL_CLIENT:-} "$@"
        set -- consul agent ${data_flag:+"-data-dir=$data_flag"} "$@"
        ;;
    consul) ;;
    *) if consul "$1" --help >/dev/null 2>&1; then set -- consul "$@"; fi ;;
esac

# Any other command for an agent reads the configuration directory too, unless it names its own files.
# An added flag and its value are two words, so that the agent refuses a preceding flag that lacks its own value.
if starts_agent "$@" && [ -z "$(config_paths "$@")" ]; then
    set -- "$@" -config-dir "$config"
fi

if [ -z "${CONSUL_LOCAL_CONFIG:-}" ]; then
    :
elif update_local_file; then
    if starts_agent "$@" && ! reads_local_file "$@"; then
        set -- "$@" -config-file "$local_file"
    fi
elif starts_agent "$@"; then
    private=$(mktemp -d -p /dev/shm 2>/dev/null || mktemp -d 2>/dev/null) ||
        fail "CONSUL_LOCAL_CONFIG: cannot write $local_file, or into /dev/shm or /tmp: mount a tmpfs on /tmp"
    write_local_config "$private/local.json"
    set -- "$@" -config-file "$private/local.json"
    if [ -e "$local_file" ]; then
        echo "CONSUL_LOCAL_CONFIG: $local_file is kept, and the variable is read after it; delete it if it is outdated" >&2
    fi
elif [ "$1" != consul ]; then
    # The program may start an agent, which would lack its ACLs.
    fail "CONSUL_LOCAL_CONFIG: $local_file is read-only or your own file, so $1 would run without the variable:" \
        "remove the variable or that file, or make the directory writable"
fi

if [ "$1" != consul ] || [ -n "$keeps_owners" ]; then
    exec "$@"
fi

if [ "$(id -u)" != 0 ]; then
    if [ "${CONSUL_UID:-$(id -u)}:${CONSUL_GID:-$(id -g)}" != "$(id -u):$(id -g)" ]; then
        fail "CONSUL_UID and CONSUL_GID need a container that starts as root: remove them, or --user"
    fi
    if [ -n "$binds_privileged_ports" ]; then
        echo "CONSUL_ALLOW_PRIVILEGED_PORTS has no effect unless the container starts as root" >&2
    fi
    exec "$@"
fi

user=${CONSUL_UID:-$(id -u consul)}
group=${CONSUL_GID:-$(id -g consul)}
name=$(getent passwd "$user" | cut -d: -f1)
home=$(getent passwd "$user" | cut -d: -f6)
export HOME="${home:-/}"
groups=$(groups_of_agent)
# BusyBox has a setpriv in /bin that cannot change the user.
setpriv=/usr/bin/setpriv
[ -x "$setpriv" ] || setpriv=/bin/setpriv

# Only a directory that the command uses may change its owner.
case "$PWD $*" in *"${data%/}"*) own_data ;; *) if starts_agent "$@"; then own_data; fi ;; esac
case "$PWD $*" in *"${config%/}"*) open_config ;; esac
[ -z "$private" ] || chown -R "$user" "$private"

if [ -n "$binds_privileged_ports" ]; then
    set -- --inh-caps +net_bind_service --ambient-caps +net_bind_service "$@"
fi
exec "$setpriv" --reuid "$user" --regid "$group" --groups "$groups" "$@"
