# Assertions and fixtures of the suites.
# shellcheck shell=bash
set -Eeuo pipefail
trap 'echo "FAILED: ${0##*/}; lines of the call stack: $LINENO ${BASH_LINENO[*]}" >&2' ERR
grep -qz '^container=holdfast-test$' /proc/1/environ ||
  { echo "Only packaging/test may run a suite" >&2 && exit 2; }
cd /tmp
systemctl start default.target

step() {
  echo "== ${0##*/}: $*"
}

# Runs a command and compares its output with $1.
expect() {
  local actual
  actual=$("${@:2}" 2>&1) || true
  [[ $actual == "$1" ]] || { echo "${*:2}: expected '$1', got '$actual'" >&2 && return 1; }
}

# Succeeds if the output of a command has a line that matches the regular expression $1.
prints() {
  local actual
  actual=$("${@:2}" 2>&1) || true
  grep -qE -- "$1" <<<"$actual" || { echo "${*:2}: no '$1' in '$actual'" >&2 && return 1; }
}

# Repeats a command until it succeeds.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || { "$@"; return; }
    sleep 0.1
  done
}

# Sends a command to port $1.
cli() {
  holdfast cli -p "$@"
}

main_pids() {
  systemctl show --property MainPID --value "$@"
}

# Succeeds if service $1 runs the installed binary, and not one that has been replaced.
runs_installed_binary() {
  [[ /proc/$(main_pids "$1")/exe -ef $(command -v holdfast) ]]
}

populate() {
  seq 2000 | sed 's/.*/SET key:& &/' | cli "$1" -c >/dev/null
  check_data "$1"
}

check_data() {
  seq 2000 | sed 's/^/GET key:/' | cli "$1" -c | grep -v '^-> Redirected' | cmp - <(seq 2000)
}

# Succeeds if file $1 has the licence texts of a crate, of the bundled C and C++ libraries, and of the
# Rust standard library.
has_licenses() {
  local text
  for text in '^rustls .*: LICENSE-ISC$' 'Jason Evans' 'Roblox Corporation' 'Lua.org, PUC-Rio' \
    'The OpenSSL Project' 'the fiat-crypto authors' '^Rust standard library: Unicode'; do
    grep -q -- "$text" "$1" || { echo "$1: no '$text'" >&2 && return 1; }
  done
}

# Prints the checksum of every file in the given paths.
checksums() {
  find "$@" -type f -print0 | sort -z | xargs -0 sha256sum
}
