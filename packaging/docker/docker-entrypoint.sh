#!/bin/sh
# Accepts the arguments of the official Redis and Valkey images, and the subcommands of holdfast.
set -eu

case ${1:-server} in
  -* | *.conf) set -- redis-server "$@" ;;
  *) command -v "${1:-server}" >/dev/null || set -- holdfast "${@:-server}" ;;
esac
exec "$@"
