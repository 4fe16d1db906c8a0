//! Many proxy clients share fifty server connections, and each gets its own replies. A client that
//! does not read its replies slows only itself.

use super::many_clients::raise_open_files;
use super::{Options, connect};
use anyhow::{Context, Result, bail, ensure};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use testkit::client::requests;
use testkit::{Program, Server, TIMEOUT, TestDir, holdfast_command};

const SERVERS: usize = 2;
/// To all servers together.
const CONNECTIONS: usize = 50;
/// The size of the value whose replies are never read, in bytes.
const LARGE: usize = 64 << 10;
/// The proxy's memory may grow by so much for that client, in bytes.
const MOST_GROWTH: u64 = 32 << 20;
/// The maximum slowdown of the other clients.
const MOST_SLOWING: f64 = 1.5;
/// More than the socket buffers hold: sending this much means that the proxy is still reading.
const FLOOD: usize = 64 << 20;

pub(crate) fn run(options: &Options) -> Result<()> {
    raise_open_files(options.clients as u64 + 100)?;
    let servers = [(); SERVERS]
        .map(|()| Server::listening(Program::Holdfast, TestDir::new(), &["--save", ""]));
    let proxy = proxy(&servers, options.clients + 10);
    let clients = (0..options.clients).map(|_| connect(proxy.port)).collect::<Result<_>>()?;
    let mut crowd = Clients { clients, rounds: 0 };
    let alone = crowd.quickest(options.rounds)?;
    let before = proxy.resident();
    println!("{} clients: a round in {alone:.0?}, {} MiB", options.clients, before >> 20);

    let (mut deaf, sent) = flood(&proxy, before)?;
    let beside = crowd.quickest(options.rounds)?;
    let growth = proxy.resident().saturating_sub(before);
    println!("one more asks for {} GiB and takes nothing", (sent * LARGE) >> 30);
    println!("beside it: a round in {beside:.0?}, {} MiB more", growth >> 20);
    ensure!(growth <= MOST_GROWTH, "the proxy keeps what is not taken");
    ensure!(beside <= alone.mul_f64(MOST_SLOWING), "it slows the others");
    // It was only slowed: it gets more than the proxy can have kept.
    let reply = format!("${LARGE}\r\n{}\r\n", "v".repeat(LARGE));
    (0..2 * MOST_GROWTH as usize / LARGE).try_for_each(|_| expect(&mut deaf, &reply))?;

    let mut connections = 0;
    for server in &servers {
        // Of all times, but for the one that asks.
        connections += server.client().info("total_connections_received").parse::<usize>()? - 1;
    }
    let replies = 3 * crowd.rounds * options.clients;
    println!("{replies} replies were right, over {connections} connections to servers");
    ensure!(connections <= CONNECTIONS, "there should be at most {CONNECTIONS}");
    Ok(())
}

struct Clients {
    clients: Vec<TcpStream>,
    rounds: usize,
}

impl Clients {
    /// The fastest round: delays caused by the proxy recur in every round, and host noise does not.
    fn quickest(&mut self, rounds: u32) -> Result<Duration> {
        (0..rounds * 5).try_fold(TIMEOUT, |least, _| Ok(least.min(self.round()?)))
    }

    /// All ask before the first one reads. Replies name their client and round, and a counter shows
    /// what was done twice.
    fn round(&mut self) -> Result<Duration> {
        self.rounds += 1;
        let (round, began) = (self.rounds, Instant::now());
        for (client, n) in self.clients.iter_mut().zip(1..) {
            let lines = [
                format!("MSET {n}:left l{n}.{round} {n}:right r{n}.{round}"),
                format!("INCRBY {n}:count {n}"),
                format!("MGET {n}:right {n}:none {n}:left"),
            ];
            client.write_all(&requests(lines.iter().map(String::as_str)))?;
        }
        for (client, n) in self.clients.iter_mut().zip(1..) {
            let value = format!("{n}.{round}");
            let (count, len) = (n * round, value.len() + 1);
            let values = format!("*3\r\n${len}\r\nr{value}\r\n$-1\r\n${len}\r\nl{value}\r\n");
            expect(client, &format!("+OK\r\n:{count}\r\n{values}"))
                .with_context(|| format!("client {n} in round {round}"))?;
        }
        Ok(began.elapsed())
    }
}

/// Requests a large value until the proxy stops reading. Returns the client and the request count.
fn flood(proxy: &Server, resident: u64) -> Result<(TcpStream, usize)> {
    ensure!(proxy.client().call(&["SET", "large", &"v".repeat(LARGE)]) == "+OK");
    let mut client = connect(proxy.port)?;
    client.set_write_timeout(Some(Duration::from_secs(2)))?;
    let hundred = requests(["GET large"; 100]);
    for sent in 0..FLOOD / hundred.len() {
        match client.write_all(&hundred) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok((client, sent * 100)),
            written => written?,
        }
        // Before it takes all that the machine has.
        ensure!(proxy.resident() <= resident + MOST_GROWTH, "the proxy keeps what is not taken");
    }
    bail!("the proxy goes on reading from a client that takes no replies")
}

fn expect(client: &mut TcpStream, replies: &str) -> Result<()> {
    let mut got = vec![0; replies.len()];
    client.read_exact(&mut got)?;
    ensure!(got == replies.as_bytes(), "got {:.200}", got.escape_ascii().to_string());
    Ok(())
}

fn proxy(servers: &[Server], clients: usize) -> Server {
    Server::run(TestDir::new(), |home, port| {
        let mut text = format!(
            "pool:\n  listen: 127.0.0.1:{port}\n  redis: true\n  backlog: 4096\n  \
             server_connections: {}\n  servers:\n",
            CONNECTIONS / SERVERS
        );
        text.extend(servers.iter().map(|server| format!("   - 127.0.0.1:{}:1\n", server.port)));
        let file = home.path("nutcracker.yml");
        std::fs::write(&file, text).expect("a file in a directory of our own");
        let mut command = holdfast_command(&["proxy"]);
        command.arg(file).args(["--clients", &clients.to_string()]);
        command
    })
}
