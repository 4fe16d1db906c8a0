# Adapts the redis.conf of `holdfast install` to the systemd units.
1,/^$/c\
# Configuration of a Holdfast server, in redis.conf format. holdfast.conf(5) lists all directives.\
#\
# holdfast-server.service reads /etc/holdfast/server.conf, and holdfast-server@NAME.service reads\
# /etc/holdfast/server-NAME.conf.\
#\
# Sizes take units: 1k is 1000 bytes, 1kb is 1024; likewise m, mb, g, gb. A comment needs a line of\
# its own.\

/^# Run as a daemon/,/^$/d
/^pidfile /d
s|^# unixsocket .*|# unixsocket /run/holdfast/server.sock|
s|^# unixsocketperm .*|# unixsocketperm 770|
/^# Empty means standard output/c\
# Empty means the journal. Files named /var/log/holdfast/*.log are rotated.
/^# The working directory/c\
# The data directory. For holdfast-server@NAME.service, change it to /var/lib/holdfast/server-NAME.
s|^dir .*|dir /var/lib/holdfast/server|
# Each service has its own directory, so file names need no port.
s/-6379//
