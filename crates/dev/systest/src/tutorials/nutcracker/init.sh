# Has an init script, unchanged, run the nutcracker of the PATH, and prints what each step leaves.
# In namespaces of its own, where the system's directories are covered.
# Arguments: the script, a file of settings.
for directory in /run /var/log; do mount -t tmpfs tmpfs $directory; done
mkdir -p /run/{upper,spare,lock/subsys}
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/spare /etc
install -d -m 777 /var/log/nutcracker /run/nutcracker
install -m 755 "$(command -v nutcracker)" /run/binary
mount --bind /run/binary /usr/sbin/nutcracker
install -m 644 "$2" /etc/nutcracker/nutcracker.yml
PATH=/usr/sbin:/usr/bin:/sbin:/bin

# twemproxy's script is for Red Hat, and takes these from the system.
mkdir -p /etc/rc.d/init.d
cat >/etc/rc.d/init.d/functions <<'END'
daemon() { setpriv --reuid "$2" "${@:3}"; }
killproc() { start-stop-daemon --stop --retry 5 --name "$1"; }
status() { pidof "$1" || return 3; }
END

answers() { [[ $(redis-cli -p 22121 ping 2>&1) == PONG ]]; }
before=
for step in status start status restart reload status stop status; do
  bash "$1" $step >&2 && code=0 || code=$?
  # nutcracker returns before it listens.
  case $step in start | restart | reload)
    for _ in {1..200}; do answers && break; sleep 0.05; done
  esac
  now=$(pidof nutcracker) || true
  if ! answers; then who=nobody; elif [[ $now == "$before" ]]; then who=same; else who=new; fi
  echo -n "$step $code $who; "
  before=$now
done
