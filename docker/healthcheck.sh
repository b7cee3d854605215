#!/bin/bash
# Usage: healthcheck.sh [--watch SECONDS] [URL]
# The image's health check, in bash because starting Python every few seconds would cost more than an idle broker.
# It applies the rules of odradek/container/health.py to the broker's report. With a URL, it asks that instead.
# Exit code 0 when healthy; one line says why not.

TIMEOUT_S=5
MAX_AGE_S=15
ROOT=${ODRADEK_CONTAINER_ROOT:-}
STATUS=$ROOT/tmp/odradek/status.json
# /dev/shm is empty whenever the container starts.
PASSED=$ROOT/dev/shm/odradek-healthy

fail() {
    echo "$1"
    exit 1
}

check_url() {
    [[ $1 =~ ^(https?)://([^/:]+):([0-9]+)(/.*)$ ]] || fail "$1 is not of the form http[s]://HOST:PORT/PATH"
    local scheme=${BASH_REMATCH[1]} host=${BASH_REMATCH[2]} port=${BASH_REMATCH[3]} request response
    printf -v request 'GET %s HTTP/1.0\r\nHost: %s\r\n\r' "${BASH_REMATCH[4]}" "$host:$port"
    if [ "$scheme" = https ]; then
        response=$(timeout $TIMEOUT_S openssl s_client -quiet -verify_return_error -connect "$host:$port" \
            <<<"$request" 2>/dev/null)
    elif { exec 3<>"/dev/tcp/$host/$port"; } 2>/dev/null; then
        echo "$request" >&3
        read -r -t $TIMEOUT_S -d '' response <&3
    fi
    [[ $response =~ ^HTTP/1\.[01]\ 200\  ]] || fail "$1 is not ready: ${response##*$'\n'}"
}

# An ApiVersions request of version 0. Bash skips zero bytes, so it reads one byte of the response's size.
check_listener() {
    {
        exec 3<>"/dev/tcp/$1/$2" &&
            printf '\0\0\0\x15\0\x12\0\0\0\0\0\1\0\x0bhealthcheck' >&3 &&
            LC_ALL=C read -r -t $TIMEOUT_S -N 1 <&3
    } 2>/dev/null || fail "the broker does not respond on $1:$2"
}

check_report() {
    local report now
    report=$(<"$STATUS")
    [[ $report =~ \"problem\":\ \"(.*)\",\ \"plaintext\" ]] && fail "${BASH_REMATCH[1]}"
    [[ $report =~ \"wall_s\":\ ([0-9]+) ]] || fail "$STATUS is not a broker's report"
    printf -v now '%(%s)T' -1
    # A second's grace, because the two clocks are read with different precision.
    ((now - BASH_REMATCH[1] >= -1 && now - BASH_REMATCH[1] <= MAX_AGE_S)) ||
        fail "the broker has not updated its health status for $MAX_AGE_S s"
    if [[ $report =~ \"plaintext\":\ \[\"([^\"]+)\",\ ([0-9]+)\] ]]; then
        check_listener "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"
    fi
}

check() {
    local words=()
    if [ $# -gt 0 ]; then
        check_url "$1"
    elif [ -e "$STATUS" ]; then
        check_report
    elif mapfile -d '' words 2>/dev/null <"$ROOT/proc/1/cmdline" && [[ ${words[*]} = */entrypoint.py ]]; then
        fail "the broker is starting"
    else
        # The service's own command has started the broker, which then writes no report.
        exec "${0%/*}/healthcheck.py"
    fi
}

# The engine needs about 0.1 s of CPU time to run any check. So this repeats the check itself, and ends only when the
# result differs from that of the previous run, or when the time is over.
watch() {
    local end=$((SECONDS + $1)) before=1 pause_s=0.5 said result
    if rm "$PASSED" 2>/dev/null; then before=0 pause_s=5; fi
    while
        said=$(check "${@:2}")
        result=$(($? != 0))
        ((result == before && SECONDS < end))
    do
        sleep $pause_s
    done
    ((result == 0)) || fail "$said"
    touch "$PASSED" 2>/dev/null || true
}

if [ "${1:-}" = --watch ]; then
    [[ ${2:-} =~ ^[1-9][0-9]*$ ]] || fail "--watch takes a number of seconds"
    watch "${@:2}"
else
    check "$@"
fi
