#!/bin/sh
# Accepts the arguments of the official Redis and Valkey images, and the subcommands of holdfast.
set -eu

case ${1:-server} in
  -* | *.conf) set -- redis-server "$@" ;;
  *) command -v "${1:-server}" >/dev/null || set -- holdfast "${@:-server}" ;;
esac

# Those images turn protected mode off. A later argument overrides that.
case $1:${2:---} in
  redis-server:--version | valkey-server:--version | *:--help) ;;
  redis-server:--* | valkey-server:--*)
    program=$1
    shift
    set -- "$program" --protected-mode no "$@"
    ;;
esac
exec "$@"
