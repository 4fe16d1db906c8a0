#!/usr/bin/env bash
# Obtains twemproxy's tests, sample file and init script from Debian's source package, outside any
# repository: they are used as they are, never copied.
# Usage: twemproxy.sh DIRECTORY
set -euo pipefail
out=$1
if [[ -d $out/tests ]]; then exit 0; fi
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{etc,lists/partial,cache/archives/partial}
sed 's/^Types:.*/Types: deb-src/' /etc/apt/sources.list.d/debian.sources >"$work/etc/src.sources"
opt=(-o Dir::Etc::SourceList=/dev/null -o Dir::Etc::SourceParts="$work/etc" -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root)
cd "$work"
timeout 300 apt-get "${opt[@]}" update
timeout 300 apt-get "${opt[@]}" source --download-only --tar-only nutcracker
rm -rf "$out.new"
mkdir -p "$out.new"
tar xf nutcracker_0.5*.orig.tar.* -C "$out.new" --strip-components=1 --wildcards --no-wildcards-match-slash '*/tests' '*/conf' '*/scripts'
mv "$out.new" "$out"
