# The binary as PID 1 of a container, where a signal without a handler has no effect.
# shellcheck shell=bash source-path=SCRIPTDIR
source "${0%/*}/common.sh"

dpkg-deb --fsys-tarfile /mnt/new/*.deb | tar -C / -x ./usr/bin/holdfast
install -d -o 999 -g 999 data
cd data
health_check=$(sed -n 's/^  CMD \["sh", "-c", "\(.*\)"\]$/\1/p' /mnt/docker/Dockerfile)

# Runs holdfast with the image's user as PID 1 of a new namespace.
start() {
  rm -f "../$1.log"
  unshare --pid --fork --mount-proc setpriv --reuid 999 --regid 999 --clear-groups \
    env --default-signal holdfast "$@" >"../$1.log" 2>&1 &
  container=$!
}

start_cluster() {
  start up --dir "$1" --replicas 0
  eventually grep -q 'slots are served' ../up.log
}

# Sends signal $1 to PID 1 of a container, and fails unless it exits with status 0.
stop() {
  pkill "-$1" --parent "${2:-$container}"
  wait "${2:-$container}" || { tail ../*.log >&2 && return 1; }
}

is_healthy() {
  HEALTHCHECK_OPTIONS="-p $1" sh -c "${health_check:?}" 2>/dev/null
}

for signal in TERM INT; do
  step "a server saves and exits on SIG$signal"
  start server
  eventually is_healthy 6379
  expect OK cli 6379 SET signal "$signal"
  stop "$signal"
  if is_healthy 6379; then false; fi
  start server --requirepass secret
  server=$container
  eventually is_healthy 6379
  REDISCLI_AUTH=secret eventually expect "$signal" cli 6379 GET signal

  step "a Sentinel and its proxy exit on SIG$signal"
  printf 'sentinel monitor mymaster 127.0.0.1 6379 1\nsentinel auth-pass mymaster secret\n' \
    >sentinel.conf
  chown 999 sentinel.conf
  start sentinel sentinel.conf
  sentinel=$container
  eventually is_healthy 26379
  start proxy --sentinel 127.0.0.1:26379 --port 7379
  eventually is_healthy 7379
  stop "$signal"
  stop "$signal" "$sentinel"
  stop "$signal" "$server"

  step "a cluster proxy exits on SIG$signal, and holdfast up saves and exits"
  start_cluster "$signal"
  up=$container
  start proxy --cluster 127.0.0.1:30001 --port 7379
  eventually expect OK cli 7379 SET signal "$signal"
  stop "$signal"
  stop "$signal" "$up"
  start_cluster "$signal"
  eventually expect "$signal" cli 30001 -c GET signal
  stop "$signal"
done
