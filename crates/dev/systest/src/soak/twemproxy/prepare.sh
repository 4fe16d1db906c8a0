# Lays twemproxy's tests out in the current directory, and runs them. In namespaces of its own.
# Arguments: the directory of the tests, the proxy, the text of the runner, a part of tests' names.
cp -r "$1"/. .
ln -s "$2" _binaries/nutcracker
ln -s "$(command -v redis-server)" "$(command -v redis-cli)" _binaries
# The servers' files. A disk would not always take 80 MB within the pools' timeout of 400 ms.
mkdir -p /tmp/r
mount -t tmpfs tmpfs /tmp/r
# One test leaves a script running. On a slow machine the next ones shall wait, not be refused.
echo 'lua-time-limit 120000' >>conf/redis.conf
# One test makes the proxy crash.
ulimit -c 0
/usr/bin/python3 -c "$3" "$4"
