# The life of the .deb on a host that also runs Debian's Redis.
# shellcheck shell=bash source-path=SCRIPTDIR
source "${0%/*}/common.sh"

ports=(7000 7001 7002 7003 7004 7005)
nodes=("${ports[@]/#/holdfast-server@}")
others=(holdfast-server holdfast-sentinel holdfast-proxy)

wait_for_cluster() {
  local port
  for port in "${ports[@]}"; do
    eventually prints cluster_state:ok cli "$port" CLUSTER INFO
    eventually prints '^(slave0:.*state=online|master_link_status:up)' cli "$port" INFO replication
  done
}

step "installation starts nothing and leaves Redis alone"
systemctl start redis-server
redis_pid=$(main_pids redis-server)
dpkg --install /mnt/old/*.deb >/dev/null
expect '' systemctl list-units --no-legend 'holdfast*'
expect disabled systemctl is-enabled holdfast-server
expect /usr/bin/redis-server realpath -s "$(command -v redis-server)"
prints Holdfast /usr/lib/holdfast/bin/redis-server --version
expect '' systemd-analyze verify "${others[@]/%/.service}" "${others[@]/%/@name.service}"
for unit in "${others[@]}"; do
  systemd-analyze security --offline=yes --threshold=25 "$unit.service" >/dev/null
done

step "the package has the licences of the linked libraries"
# Minimal systems do not unpack /usr/share/doc.
dpkg-deb --fsys-tarfile /mnt/new/*.deb | tar -xO ./usr/share/doc/holdfast/THIRD-PARTY-LICENSES >licenses
has_licenses licenses

step "every subcommand has a man page and completions"
# shellcheck source=/dev/null
source /usr/share/bash-completion/completions/holdfast
completions() {
  COMP_WORDS=(holdfast "$@") COMP_CWORD=$#
  _holdfast
  echo "${COMPREPLY[*]}"
}
for command in $(holdfast --help | sed -n '/^  help /d; s/^  \([a-z][a-z-]*\) .*/\1/p'); do
  man --where "holdfast-$command" >/dev/null
  prints "(^| )$command( |$)" completions "$command"
done
prints '^ *holdfast up ' man holdfast-up
prints cluster-fast-failover man holdfast.conf
expect rebalance completions cluster reb
expect --cluster-replicas completions cluster create --cluster-repli
expect --maxmemory-policy completions server --maxmemory-p
expect --primaries completions up --pri

step "a server uses a Unix socket, a log file and CONFIG REWRITE"
sed -i 's/^port 6379/port 6380/; s/^# unixsocket/unixsocket/' /etc/holdfast/server.conf
echo 'logfile /var/log/holdfast/server.log' >>/etc/holdfast/server.conf
systemctl enable --quiet --now holdfast-server
expect 1 holdfast cli -s /run/holdfast/server.sock EVAL 'return 1' 0
expect OK cli 6380 CONFIG SET maxmemory 1gb
expect OK cli 6380 CONFIG REWRITE
grep -qx 'maxmemory 1gb' /etc/holdfast/server.conf
for phase in Start Stop; do
  expect infinity systemctl show --value -p "Timeout${phase}USec" holdfast-server
done
populate 6380
logrotate --force /etc/logrotate.d/holdfast
grep -q 'Ready to accept connections' /var/log/holdfast/server.log.1
cli 6380 BGSAVE >/dev/null
eventually test -s /var/log/holdfast/server.log

step "a Sentinel saves its state and runs a script"
ip link add lan type veth
ip address add 10.0.0.1/24 dev lan
ip link set lan up
cat >/usr/local/bin/notify <<'END'
#!/bin/sh
file=$(mktemp) && ip -o address show dev lan >"$file" && cp "$file" notified
END
chmod +x /usr/local/bin/notify
sed -i 's/127.0.0.1 6379/127.0.0.1 6380/' /etc/holdfast/sentinel.conf
echo 'sentinel notification-script mymaster /usr/local/bin/notify' >>/etc/holdfast/sentinel.conf
systemctl start holdfast-sentinel
eventually grep -q '^sentinel myid' /etc/holdfast/sentinel.conf
eventually grep -q 10.0.0.1 /var/lib/holdfast/sentinel/notified

step "the virtual IP is renewed in the sandbox, and removed when the Sentinel stops"
dpkg-deb --fsys-tarfile /mnt/new/*.deb | tar -xO ./usr/share/holdfast/holdfast-vip |
  install /dev/stdin /usr/local/bin/holdfast-vip
printf 'vip 10.0.0.100\nsentinel -p 26390\n' >/etc/holdfast/vip.conf
mkdir /etc/systemd/system/holdfast-sentinel@vip.service.d
printf '[Service]\nAmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW\n' \
  >/etc/systemd/system/holdfast-sentinel@vip.service.d/override.conf
install -o holdfast -m 640 /dev/stdin /etc/holdfast/sentinel-vip.conf <<'END'
port 26390
sentinel monitor vip 10.0.0.1 6390 1
sentinel notification-script vip /usr/local/bin/holdfast-vip
END
systemctl start holdfast-sentinel@vip
eventually prints 10.0.0.100 ip -o address show dev lan
# Longer than the lifetime of the address.
sleep 9
eventually prints 10.0.0.100 ip -o address show dev lan
systemctl stop holdfast-sentinel@vip
expect '' ip -o address show to 10.0.0.100
rm -r /etc/holdfast/{vip,sentinel-vip}.conf /etc/systemd/system/holdfast-sentinel@vip.service.d

step "a cluster and its proxy run as the service user"
for port in "${ports[@]}"; do
  install -o holdfast -m 640 /usr/share/holdfast/server.conf "/etc/holdfast/server-$port.conf"
  sed -i "s/^port .*/port $port/; s/^# cluster-enabled/cluster-enabled/; s/^dir .*/&-$port/" \
    "/etc/holdfast/server-$port.conf"
done
systemctl enable --quiet --now "${nodes[@]}"
holdfast cluster create --replicas 1 --yes "${ports[@]/#/127.0.0.1:}" >/dev/null
wait_for_cluster
populate 7000
systemctl start holdfast-proxy
eventually check_data 7379
systemctl reload holdfast-proxy
for unit in "${nodes[@]}" "${others[@]}"; do
  expect holdfast ps -o user= -p "$(main_pids "$unit")"
done

step "the backup service archives the cluster"
echo 'OPTIONS="create --follow 127.0.0.1:7000 archive"' >/etc/default/holdfast-backup
systemctl start holdfast-backup
eventually prints 'Saved 2000 keys' journalctl --unit holdfast-backup
systemctl stop holdfast-backup
rm /etc/default/holdfast-backup

step "a killed node is restarted"
systemctl kill --signal KILL holdfast-server@7005
eventually expect 1 systemctl show --value -p NRestarts holdfast-server@7005
wait_for_cluster

step "an upgrade restarts nothing and keeps the configuration"
echo '# edited' | tee -a /etc/default/holdfast-proxy /etc/logrotate.d/holdfast >/dev/null
configuration=(/etc/holdfast /etc/default/holdfast-proxy /etc/logrotate.d/holdfast)
files=$(checksums "${configuration[@]}")
pids=$(main_pids "${nodes[@]}" "${others[@]}")
dpkg --install /mnt/new/*.deb >upgrade.log
grep -q holdfast-server@7003.service upgrade.log
expect "$files" checksums "${configuration[@]}"
expect "$pids" main_pids "${nodes[@]}" "${others[@]}"

step "the timer's service rehearses a restore of the old binary's backup"
echo 'OPTIONS="archive"' >/etc/default/holdfast-rehearsal
systemctl enable --quiet --now holdfast-rehearsal.timer
prints holdfast-rehearsal.service systemctl list-timers
systemctl start holdfast-rehearsal
eventually prints 'snapshot of .* 2000 .* ok$' journalctl --unit holdfast-rehearsal
grep -q '"failures":0' /var/lib/holdfast/backup/archive/checks/rehearsal.json
rm /etc/default/holdfast-rehearsal

step "a rolling restart switches to the new binary"
for port in "${ports[@]}"; do
  if [[ $(cli "$port" ROLE) == master* ]]; then
    replica=$(cli "$port" INFO replication | sed -n 's/^slave0:.*port=\([0-9]*\).*/\1/p')
    expect OK cli "$replica" CLUSTER FAILOVER
    eventually prints ^slave cli "$port" ROLE
  fi
  systemctl restart "holdfast-server@$port"
  wait_for_cluster
done
systemctl restart "${others[@]}"
for unit in "${nodes[@]}" "${others[@]}"; do runs_installed_binary "$unit"; done
check_data 7000
check_data 6380

step "a server uses TLS and ACL SAVE"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
  -keyout /etc/holdfast/node.key -out /etc/holdfast/node.crt 2>/dev/null
chmod 640 /etc/holdfast/node.key
touch /etc/holdfast/users.acl
cat >>/etc/holdfast/server.conf <<END
aclfile /etc/holdfast/users.acl
tls-port 6381
tls-cert-file /etc/holdfast/node.crt
tls-key-file /etc/holdfast/node.key
tls-auth-clients no
END
systemctl restart holdfast-server
expect OK cli 6381 --tls --cacert /etc/holdfast/node.crt ACL SAVE
grep -q '^user default' /etc/holdfast/users.acl

step "removal stops the services, which save their data"
files=$(checksums "${configuration[@]}")
expect OK cli 7000 -c SET last write
dpkg --remove holdfast >/dev/null
expect '' pgrep --uid holdfast
expect "$files" checksums "${configuration[@]}"

step "a purge keeps the data"
data=$(checksums /var/lib/holdfast)
dpkg --purge holdfast >/dev/null
expect "$data" checksums /var/lib/holdfast
expect '' find /etc/systemd /etc/default /etc/logrotate.d /usr/lib /var/log -name 'holdfast*'
test ! -e /etc/holdfast/sentinel.conf

step "a new installation serves the same data"
dpkg --install /mnt/new/*.deb >/dev/null
sed -i 's/^port 6379/port 6380/' /etc/holdfast/server.conf
systemctl start holdfast-server "${nodes[@]}"
wait_for_cluster
check_data 6380
eventually check_data 7000
expect write cli 7000 -c GET last
expect "$redis_pid" main_pids redis-server
expect PONG redis-cli PING
