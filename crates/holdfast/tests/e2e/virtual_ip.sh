#!/bin/sh
# Tests the script $1 in the current directory, as the host 10.0.0.1. Stand-ins replace the Sentinels,
# the network tools and the clock, so nothing is sent and no privilege is needed.
set -eu
vip=$1
mkdir bin
export PATH="$PWD/bin:$PATH" HOLDFAST_VIP_CONF="$PWD/vip.conf"
printf 'mymaster 10.0.0.100\nsentinel -s local.sock -a SECRET\n' >vip.conf
# A renewal process exits without its configuration.
trap 'rm -f vip.conf' EXIT

cat >bin/stand-in <<'END'
#!/bin/sh
case ${0##*/}:$* in
    ip:'-o addr show'*) [ ! -e held ] || echo '2: eth0 inet 10.0.0.100/32 scope global eth0' ;;
    ip:'route get 10.0.0.1') echo 'local 10.0.0.1 dev lo' ;;
    ip:'route get'*) echo "$3 dev eth0" ;;
    ip:'addr del'*) rm -f held ;;
    ip:addr*) echo "$*" | tee -a renewed >held ;;
    arping:*) touch announced ;;
    sleep:*) command -p sleep 0.01 ;;
    timeout:*) shift && HAS_TIMEOUT=yes exec "$@" ;;
    setsid:*) [ ! -e may-renew ] || { echo $$ >pid && exec "$@"; } ;;
    holdfast:*)
        case $* in
            *local.sock*) host=1 ;;
            *) host=$(echo "$*" | sed 's/.*-h 10.0.0.\(.\).*/\1/') ;;
        esac
        read -r quorum views <sentinels
        view=$(echo "$views" | cut -d ' ' -f "$host") others=$(($(echo "$views" | wc -w) - 1))
        case ${REDISCLI_AUTH:-}:$*:$view in
            *:hung) [ -n "${HAS_TIMEOUT:-}" ] || touch blocked; exit 124 ;;
            *:stopped) echo 'Could not connect to Redis: Connection refused' >&2; exit 1 ;;
            *:denied) echo 'NOAUTH Authentication required.' ;;
            SECRET:*BY-NAME* | *'-a SECRET'*BY-NAME*) printf '10.0.0.%s\n6379\n' "$view" ;;
            *SENTINELS*) seq -f 'ip 10.0.0.%g port 26379' 2 $((others + 1)) | tr ' ' '\n' ;;
            *MASTER*) printf '%s\n' num-other-sentinels "$others" quorum "$quorum" ;;
        esac
        ;;
esac
END
chmod +x bin/stand-in
for name in ip arping sleep timeout setsid holdfast; do ln -s stand-in "bin/$name"; done

# Sets the quorum, and then what each Sentinel replies: the number of the primary's host, or a fault.
# The local Sentinel is the first.
sentinels() {
    echo "$*" >sentinels.new
    mv sentinels.new sentinels
}

# Runs the script for an event. $1 is the state of the address before, $2 the Sentinels, and $3 the
# expected state: absent, held, or held and announced.
expect() {
    before=$1 expected=$3 actual=absent
    rm -f held announced blocked
    [ "$before" = absent ] || touch held
    sentinels "$2"
    shift 3
    [ $# -gt 0 ] || set -- -sdown 'a host is back'
    "$vip" "$@" 2>log || true
    for state in held announced blocked; do [ ! -e $state ] || actual=$state; done
    [ "$actual" = "$expected" ] && return
    echo "$1 with the address $before and Sentinels $(cat sentinels): $actual, not $expected" >&2
    cat log >&2
    failed=yes
}

failed=''
expect absent '2 1 1 1' announced check
grep -q valid_lft held || { echo 'the address does not expire' >&2 && failed=yes; }
expect held '2 1 1 hung' announced
expect held '2 2 2 2' absent
# The host returns from a partition, and its Sentinel has missed the failover.
expect held '2 1 2 2' absent
expect absent '2 1 2 2' absent check
expect held '2 1 hung hung' absent
expect held '2 1 denied stopped' absent
expect held '2 1 1 2 2 hung' absent
expect held '2 hung 1 1' absent
expect held '2 stopped 1 1' absent
# The retry of an outdated event.
expect absent '2 stopped 2 2' absent mymaster leader start 10.0.0.2 6379 10.0.0.1 6379
# Half of the Sentinels are enough to keep the address, unless another one contradicts them.
expect held '2 1 hung' held
expect absent '2 1 hung' absent check
expect held '2 1 2' absent
# A new Sentinel that has not discovered its peers.
expect absent '2 1' absent check
[ -z "$failed" ]

wait_until() {
    echo "waiting until $*" >&2
    until "$@"; do
        kill -0 "$(cat pid)"
        sleep 1
    done
}

# After one event of any kind, the address follows the Sentinels without further events.
touch may-renew
sentinels 2 1 1 1
"$vip" +set 'an option'
until [ -s pid ]; do sleep 1; done
for fault in '1 hung hung' 'hung 1 1' '1 2 2'; do
    wait_until test -e held
    rm -f renewed
    wait_until test -e renewed
    sentinels 2 "$fault"
    wait_until test ! -e held
    rm -f announced
    sentinels 2 1 1 1
    wait_until test -e announced
done
kill "$(cat pid)"
# The lock is free once the process has exited.
flock vip.conf test ! -e held
