#!/bin/bash
# Installs whatever this machine lacks of its broker and, on machines 0 to 2, of its ZooKeeper server.
# It starts and stops neither, and overwrites no data, key, setting or edited file. installation.md sets its variables.
set -euo pipefail
umask 022
: "${ID:?}" "${ADDRESS:?}" "${ADDRESS0:?}" "${ADDRESS1:?}" "${ADDRESS2:?}"
cd "$(dirname "$0")"
export FILES=$PWD

fail() { echo "install.sh: $*" >&2; exit 1; }

# Usage: put SOURCE TARGET [OPTION...]. An interruption leaves no partial target.
put() { install -D -m 644 "${@:3}" "$1" "$2.partial"; sync "$2.partial"; mv "$2.partial" "$2"; }

# Usage: configure TEMPLATE TARGET [OPTION...]
configure() {
    [ ! -e "$2" ] || return 0
    text=$(envsubst <"$1")
    echo "$text" | put /dev/stdin "$2" "${@:3}"
}

# Replaces a unit or script only if it is still as this script, or the manual of 0.7.0, has installed it.
update() {
    local target=$2/$1 record=/etc/odradek/installed.sha256
    if [ ! -e "$target" ] || cmp -s "$1" "$target" || grep -qsxF "$(sha256sum "$target")" $record 0.7.0.sha256; then
        put "$1" "$target"
        grep -qsxF "$(sha256sum "$target")" $record || sha256sum "$target" >>$record
    else
        echo "Kept $target, which was edited. Compare it with $FILES/$1."
    fi
}

add_user() { getent passwd "$1" >/dev/null || useradd --system --shell /usr/sbin/nologin "$1"; }

# Usage: prepare USER CONFIGURATION. Gives a service its certificates and its data directories.
prepare() {
    [ -e "/etc/$1/ca.pem" ] || put /root/ca.pem "/etc/$1/ca.pem"
    [ -e "/etc/$1/machine.pem" ] || put "/root/$ADDRESS.pem" "/etc/$1/machine.pem" -m 640 -g "$1"
    bash mounts.sh "$2" | while read -r directory; do
        runuser -u "$1" -- test -w "$directory" || install -d -m 700 -o "$1" -g "$1" "$directory"
    done
}

[ $EUID = 0 ] || fail "run this script as root."
[[ $ID =~ ^(0|[1-9][0-9]{0,2})$ ]] || fail "ID must be a number from 0 to 999."
listed=ADDRESS$ID
[ "${!listed:-$ADDRESS}" = "$ADDRESS" ] || fail "ADDRESS is $ADDRESS, but machine $ID is ${!listed}."
if [ ! -e "/etc/odradek/$ID.properties" ]; then
    other=$(compgen -G '/etc/odradek/[0-9]*.properties') && fail "ID is $ID, but this machine has $other."
    for each in "$ADDRESS0" "$ADDRESS1" "$ADDRESS2" "$ADDRESS"; do
        read -r ip _ < <(getent ahostsv4 "$each") || fail "$each has no IPv4 address."
    done
    [[ " $(hostname -I) " = *" $ip "* ]] ||
        fail "$ADDRESS is $ip, which is not this machine's address in the network. Check ADDRESS and /etc/hosts."
    [[ -e /root/ca.pem && -e /root/$ADDRESS.pem && -e /root/metrics.password ]] ||
        fail "first copy ca.pem, $ADDRESS.pem and metrics.password to /root."
fi

if [ ! -e /usr/local/bin/odradek ] || [ ! -e /opt/odradek/bin/odradek ]; then
    apt-get update
    apt-get install -y python3-venv python3-dev gcc libc6-dev openssl gettext-base default-jre-headless libzookeeper-java
    python3 -m venv /opt/odradek
    /opt/odradek/bin/pip install ../../..
    ln -sf /opt/odradek/bin/odradek /usr/local/bin/odradek
fi

configure profile.sh /etc/profile.d/odradek.sh
configure admin.properties /etc/odradek/admin.properties
add_user odradek
if [[ -e /root/metrics.password && ! -e /etc/odradek/metrics.password ]]; then
    put /root/metrics.password /etc/odradek/metrics.password -m 640 -g odradek
fi
configure server.properties "/etc/odradek/$ID.properties" -m 640 -g odradek
update mounts.sh /etc/odradek
update odradek@.service /etc/systemd/system
systemctl daemon-reload
prepare odradek "/etc/odradek/$ID.properties"

if [ "$ID" -le 2 ]; then
    configure zoo.cfg /etc/zookeeper/zoo.cfg
    update zookeeper-backup.sh /etc/zookeeper
    for unit in zookeeper.service zookeeper-backup.{service,timer}; do update "$unit" /etc/systemd/system; done
    systemctl daemon-reload
    add_user zookeeper
    prepare zookeeper /etc/zookeeper/zoo.cfg
    mkdir -p /backup
    if [ ! -e /var/lib/zookeeper/myid ]; then
        myid=$(grep -oP "^server\.\K\d+(?==\Q$ADDRESS\E:)" /etc/zookeeper/zoo.cfg) || fail "zoo.cfg lacks $ADDRESS."
        echo "$myid" | put /dev/stdin /var/lib/zookeeper/myid
    fi
fi
echo "Machine $ID is installed."
