#!/bin/bash
# Usage: certificates.sh DIRECTORY ADDRESS...
# Writes a key and a certificate for each IPv4 address or DNS name to DIRECTORY/ADDRESS.pem.
# An earlier file stays as ADDRESS.pem.~1~. The first run also creates the CA and the password of the metrics.
set -euo pipefail
umask 077
mkdir -p "$1"
cd "$1"
shift
new_key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
if [ ! -e ca.pem ] && [ ! -e ca.key ]; then
    if [ -e /etc/odradek/ca.pem ]; then
        echo "This machine already trusts a CA, which $PWD lacks. Put that CA's files back there." >&2
        exit 1
    fi
    openssl req -x509 "${new_key[@]}" -days 3650 -subj "/CN=Odradek CA" \
        -addext keyUsage=critical,keyCertSign,cRLSign -keyout ca.key -out ca.pem
fi
[ -s metrics.password ] || openssl rand -hex 24 >metrics.password
for address; do
    # A ZooKeeper server checks the IP address from which another one connects.
    names=$(getent ahostsv4 "$address" | awk '$2 == "STREAM" { print "IP:" $1 }' | paste -sd,) || true
    if [[ -z $names || $names = *IP:127.* ]]; then
        echo "$address must resolve to the machine's address in the network, and not to loopback. Check DNS and /etc/hosts." >&2
        exit 1
    fi
    [ "$names" = "IP:$address" ] || names+=",DNS:$address"
    # All machines have one subject, to which super.users and the ACLs of the znodes refer.
    certificate=$(openssl req "${new_key[@]}" -subj /CN=odradek -keyout "$address.new" |
        openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days 365 \
            -extfile <(printf '%s\n' "subjectAltName=$names" authorityKeyIdentifier=keyid))
    echo "$certificate" >>"$address.new"
    mv --backup=numbered "$address.new" "$address.pem"
done
