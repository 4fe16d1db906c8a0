//! Every guard against every kind of port, with settings from the start and from CONFIG SET.

use crate::support::proxy::{proxy, start_pool};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, TcpStream, UdpSocket};
use testkit::client::{request, requests};
use testkit::{Server, TIMEOUT, TestDir, holdfast_command, ports, until};

const PASSWORD: &str = "secret";
const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Server,
    Sentinel,
    ClusterProxyPort,
    SentinelProxyPort,
    ProxyOfCluster,
    ProxyOfSentinels,
    Pool,
}

/// A restriction, the settings that turn it on, and its check.
struct Guard {
    settings: &'static str,
    /// CONFIG SET can turn it on.
    is_mutable: bool,
    /// Ports that the guard does not apply to.
    except: &'static [Kind],
    check: fn(&Port),
}

const GUARDS: [Guard; 5] = [
    Guard { settings: "requirepass secret", is_mutable: true, except: &[], check: password },
    // A pool has `redis_auth` and `listen` for that, as in nutcracker.
    Guard {
        settings: "protected-mode yes",
        is_mutable: true,
        except: &[Kind::Pool],
        check: protected,
    },
    Guard {
        settings: "enable-debug-command local\nenable-protected-configs local",
        is_mutable: false,
        // It has neither DEBUG nor CONFIG.
        except: &[Kind::Sentinel],
        check: local_only,
    },
    Guard {
        settings: "rename-command ROLE whoami\nrename-command SHUTDOWN \"\"",
        is_mutable: false,
        except: &[],
        check: renamed,
    },
    Guard { settings: "", is_mutable: false, except: &[], check: http },
];

fn password(port: &Port) {
    let denied = port.exchange(remote(), &requests(["ROLE", "PING", "AUTH wrong", "ROLE"]));
    let codes: Vec<_> = denied.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(codes, ["-NOAUTH", "-NOAUTH", "-WRONGPASS", "-NOAUTH"], "{:?}", port.kind);
    port.expect(remote(), &request(&["PING"; 11]), "-ERR Protocol error: unauthenticated multi");
    port.expect(
        remote(),
        b"*2\r\n$4\r\nPING\r\n$20000\r\n",
        "-ERR Protocol error: unauthenticated",
    );
    port.expect(remote(), &requests(["AUTH secret", "ROLE"]), "+OK\r\n*");
    if port.kind != Kind::Sentinel {
        port.expect(remote(), &requests(["MULTI"]), "-NOAUTH");
        port.expect(
            remote(),
            &requests(["AUTH secret", "RESET", "ROLE"]),
            "+OK\r\n+RESET\r\n-NOAUTH",
        );
    }
}

fn protected(port: &Port) {
    for first in ["ROLE", "AUTH default anything"] {
        port.expect(remote(), &requests([first]), "-DENIED Redis is running in protected mode");
    }
    if port.kind == Kind::Server {
        let denied = port.exchange(remote(), &requests(["PING"]));
        assert!(denied.ends_with("from the outside.\r\n"), "{denied}");
    }
    port.expect(LOCAL, &requests(["ROLE"]), "*");
}

fn local_only(port: &Port) {
    let set = requests(["CONFIG SET maxmemory 0 DBFILENAME other.rdb"]);
    port.expect(remote(), &set, "-ERR CONFIG SET failed (possibly related to argument 'DBFILE");
    port.expect(remote(), &requests(["DEBUG SLEEP 0"]), "-ERR DEBUG command not allowed");
    port.expect(LOCAL, &set, "+OK");
}

fn renamed(port: &Port) {
    port.expect(remote(), &requests(["SHUTDOWN"]), "-ERR");
    port.expect(remote(), &requests(["ROLE"]), "-ERR unknown command");
    port.expect(remote(), &requests(["whoami"]), "*");
}

fn http(port: &Port) {
    for head in ["POST / HTTP/1.1\r\n", "Host: example\r\n"] {
        let replies = port.exchange(remote(), format!("{head}\r\nPING\r\n").as_bytes());
        assert_eq!(replies, "", "{:?}", port.kind);
    }
}

/// An address of this host that is not a loopback address. Finding it sends no packet.
fn remote() -> IpAddr {
    let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
    let own = socket.connect("192.0.2.1:9").and_then(|()| socket.local_addr());
    own.expect("this test needs a network interface with a default route").ip()
}

/// A port, and the processes that serve it. The first one has the settings.
struct Port {
    kind: Kind,
    number: u16,
    processes: Vec<Server>,
}

/// Runs a subcommand with a configuration file.
fn start(subcommand: &str, text: &str) -> Server {
    Server::run(TestDir::new(), |dir, port| {
        let (file, dir) = (dir.path("test.conf"), dir.data());
        let common = format!("port {port}\nbind 0.0.0.0\ndir {}\nprotected-mode no", dir.display());
        std::fs::write(&file, format!("{common}\n{text}\n")).expect("a file");
        holdfast_command(&[subcommand, &file.to_string_lossy()])
    })
}

fn pool(server: &Server, has_password: bool) -> Server {
    start_pool(|port| {
        let auth = if has_password { "  redis_auth: secret\n" } else { "" };
        let servers = format!("  servers:\n   - 127.0.0.1:{}:1\n", server.port);
        let open = "  filter_commands: false\n  protected_mode: false\n";
        format!("p:\n  listen: 0.0.0.0:{port}\n  redis: true\n{open}{auth}{servers}")
    })
}

impl Port {
    fn open(kind: Kind, settings: &str) -> Self {
        let (has_password, own_port) = (settings.contains(PASSWORD), ports::reserve());
        let (subcommand, more) = match kind {
            Kind::Sentinel => ("sentinel", String::new()),
            Kind::ClusterProxyPort | Kind::ProxyOfCluster => {
                let ports =
                    format!("cluster-port {}\ncluster-proxy-port {own_port}", ports::reserve());
                ("server", format!("cluster-enabled yes\n{ports}"))
            }
            _ => ("server", String::new()),
        };
        let first = start(subcommand, &format!("{more}\n{settings}"));
        let address = format!("127.0.0.1:{}", first.port);
        let monitor = format!("sentinel monitor db localhost {} 1", first.port);
        let monitor = format!("sentinel resolve-hostnames yes\n{monitor}\nsentinel auth-pass db x");
        let mut processes = vec![first];
        match kind {
            Kind::SentinelProxyPort => {
                processes.push(start(
                    "sentinel",
                    &format!("{monitor}\nsentinel proxy-port db {own_port}"),
                ));
            }
            Kind::ProxyOfSentinels => {
                let sentinel = start("sentinel", &monitor);
                let address = format!("127.0.0.1:{}", sentinel.port);
                processes.push(sentinel);
                processes.push(proxy(&["--sentinel", &address, "--master", "db", "-b", "0.0.0.0"]));
            }
            Kind::ProxyOfCluster => {
                let pass: &[&str] = if has_password { &["--pass", PASSWORD] } else { &[] };
                processes.push(proxy(&[&["--cluster", &address, "-b", "0.0.0.0"], pass].concat()));
            }
            Kind::Pool => processes.push(pool(&processes[0], has_password)),
            Kind::Server | Kind::Sentinel | Kind::ClusterProxyPort => {}
        }
        let has_own = matches!(kind, Kind::ClusterProxyPort | Kind::SentinelProxyPort);
        let number = if has_own { own_port } else { processes[processes.len() - 1].port };
        let port = Port { kind, number, processes };
        port.wait_until_served();
        port
    }

    fn wait_until_served(&self) {
        let mut admin = self.processes[0].client();
        admin.call(&["AUTH", PASSWORD]);
        admin.line("CLUSTER ADDSLOTSRANGE 0 16383");
        until("the port serves", || {
            TcpStream::connect((LOCAL, self.number)).ok()?;
            let replies = self.exchange(LOCAL, &requests(["AUTH secret", "INFO server"]));
            replies.contains("run_id").then_some(())
        });
    }

    /// Sends bytes over a new connection to this address, and returns all replies.
    fn exchange(&self, to: IpAddr, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect((to, self.number)).expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        // A rejected client may be reset before it has sent anything, or after its reply.
        let _ = stream.write_all(bytes).and_then(|()| stream.shutdown(Shutdown::Write));
        let mut replies = Vec::new();
        let _ = stream.read_to_end(&mut replies);
        String::from_utf8_lossy(&replies).into_owned()
    }

    #[track_caller]
    fn expect(&self, to: IpAddr, bytes: &[u8], start: &str) {
        let replies = self.exchange(to, bytes);
        assert!(replies.starts_with(start), "{:?}: {}: {replies}", self.kind, bytes.escape_ascii());
    }
}

fn check_guards(kind: Kind) {
    // A Sentinel has no CONFIG SET, and a pool's password is in its own file.
    let has_config_set = !matches!(kind, Kind::Sentinel | Kind::Pool);
    for guard in GUARDS.iter().filter(|guard| !guard.except.contains(&kind)) {
        (guard.check)(&Port::open(kind, guard.settings));
        if guard.is_mutable && has_config_set {
            let port = Port::open(kind, "");
            port.expect(remote(), &requests(["ROLE"]), "*");
            let reply = port.processes[0].client().line(&format!("CONFIG SET {}", guard.settings));
            assert_eq!(reply, "+OK");
            (guard.check)(&port);
        }
    }
}

#[test]
fn a_server_and_a_sentinel_apply_all_guards() {
    [Kind::Server, Kind::Sentinel].into_iter().for_each(check_guards);
}

#[test]
fn proxy_ports_of_servers_and_sentinels_apply_all_guards() {
    [Kind::ClusterProxyPort, Kind::SentinelProxyPort].into_iter().for_each(check_guards);
}

#[test]
fn a_separate_proxy_applies_all_guards() {
    [Kind::ProxyOfCluster, Kind::ProxyOfSentinels, Kind::Pool].into_iter().for_each(check_guards);
}

#[test]
fn a_proxy_port_serves_its_node_without_the_cluster_command_and_protects_shared_connections() {
    let port = Port::open(Kind::ClusterProxyPort, "rename-command MONITOR mon");
    port.expect(LOCAL, &requests(["mon"]), "-ERR MONITOR is not possible through a proxy");
    let mut processes = port.processes;
    let mut admin = processes[0].client();
    assert_eq!(admin.line("CLUSTER SAVECONFIG"), "+OK");
    let dir = processes.remove(0).stop(rustix::process::Signal::KILL).1;
    let (own_port, bus) = (ports::reserve().to_string(), ports::reserve().to_string());
    let mut arguments = vec!["--cluster-enabled", "yes", "--cluster-port", &bus];
    arguments.extend(["--cluster-proxy-port", &own_port, "--rename-command", "CLUSTER", ""]);
    let _node = Server::of(testkit::Program::Holdfast, dir, &arguments);
    let mut client = testkit::client::Client::connect(own_port.parse().expect("a port"));
    assert_eq!([client.line("MSET a 1 b 2"), client.line("MGET a b")], ["+OK", "[1 2]"]);
}
