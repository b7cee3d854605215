#!/bin/bash
# Usage: mounts.sh CONFIGURATION
# Prints the data directories of a broker or ZooKeeper server, each once its disks are mounted. Fails if one stays away.
# The units use this instead of RequiresMountsFor, because systemd never repeats a start whose dependency has failed.
set -euo pipefail

require() {
    [ "$1" != / ] || return 0
    require "$(dirname "$1")"
    if mountpoint -q "$1"; then return; fi
    if findmnt --fstab --mountpoint "$1" >/dev/null || [ -n "$(systemctl show -P FragmentPath "$1")" ]; then
        systemctl start "$1" && mountpoint -q "$1" && return
        echo "The disk of $1 is not mounted." >&2
        # The pause keeps a restarting unit within systemd's limit for the attempts to mount.
        sleep 3
        exit 1
    fi
}

# The service itself reports a missing file.
[ -e "$1" ] || exit 0
settings=$(sed -zE 's/^\xef\xbb\xbf//; s/\r//g; s/\\\n[ \t]*//g' "$1")
# As in the broker, log.dir counts only without log.dirs.
logs='log\.dirs'
grep -qE "^\s*$logs\s*[=: ]" <<<"$settings" || logs='log\.dir'
for key in "$logs" dataDir dataLogDir; do
    sed -nE "s/^\s*$key\s*[=: ]//p" <<<"$settings" | tail -n 1
done | tr , '\n' | while read -r directory; do
    [[ $directory = /* ]] || continue
    require "$(realpath -m "$directory")"
    echo "$directory"
done
