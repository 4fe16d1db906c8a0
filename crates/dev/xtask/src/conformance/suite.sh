#!/usr/bin/env bash
# Obtains the tests of Redis 7.0.15 or Valkey 9.1 from Debian's source packages, outside any repository:
# they are run as they are, never copied. Prints the directory that holds them.
# Usage: suite.sh DIR redis|valkey
set -euo pipefail
dir=$1
name=$2
case $name in
  redis) out=$dir/redis-7.0.15-tests version=7.0.15 suites='s/^//' ;;
  # No stable release has that one.
  valkey) out=$dir/valkey-9.1-tests version='9.1.*' suites='s/^Suites: [a-z]* [a-z]*-updates/Suites: sid/' ;;
esac
if [[ -d $out/tests ]]; then echo "$out"; exit 0; fi
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
mkdir -p "$dir" "$work"/{etc,lists/partial,cache/archives/partial,tree}
sed -e 's/^Types:.*/Types: deb-src/' -e "$suites" /etc/apt/sources.list.d/debian.sources >"$work/etc/src.sources"
opt=(-o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts="$work/etc" -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root)
{
  timeout 300 apt-get "${opt[@]}" update
  cd "$work" && timeout 300 apt-get "${opt[@]}" source --download-only "$name"
  # Fails if Debian has moved to another version.
  tar xf "$name"_$version.orig.tar.* -C tree --strip-components=1
  rm -rf "$out.new"
  mkdir "$out.new"
  cp -r tree/tests tree/utils "$out.new/"
  mkdir "$out.new/src"
  mv "$out.new" "$out"
} >"$dir/$name-tests.log" 2>&1 || { echo "the suite cannot be obtained, see $dir/$name-tests.log" >&2; exit 1; }
echo "$out"
