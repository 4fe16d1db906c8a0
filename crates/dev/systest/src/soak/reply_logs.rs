//! `cargo systest load/reply-logs`: the memory that the reply logs take with many clients, and
//! with a connection for each request. The many clients then go through two failovers.

use super::many_clients::raise_open_files;
use super::{Options, connect};
use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::TcpStream;
use testkit::client::requests;
use testkit::deployment::{Deployment, TOPOLOGIES};
use testkit::{Server, ServerOptions, eventually, ports};

/// The limit of the reply table, with room for the one reply that may exceed it.
const MAX_TABLE_BYTES: u64 = 33 << 20;
/// For each round, the number of connections that send one request.
const SHORT_CONNECTIONS: u32 = 20_000;
/// By how much a process may grow after the first round of those.
const MAX_GROWTH: u64 = 8 << 20;

/// A deployment, and the `holdfast proxy` in front of it.
struct ProxiedDeployment {
    deployment: Deployment,
    proxy: Server,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    // A replica set's proxy has two sockets for each client.
    raise_open_files(2 * options.clients as u64 + 200).context("too few files: lower --clients")?;
    for (name, directives) in TOPOLOGIES.iter().filter(|(name, _)| name.contains(&options.only)) {
        println!("\n{name:<34}  proxy MiB  primary MiB  replica MiB    logs  log KiB");
        let mut proxied = ProxiedDeployment::start(options, directives)?;
        proxied.print_memory("no client")?;
        proxied.connect_for_each_request(options.rounds).context("short connections")?;
        proxied.fail_over_with(options.clients).context("many clients")?;
    }
    Ok(())
}

impl ProxiedDeployment {
    fn start(options: &Options, directives: &str) -> Result<Self> {
        let (clients, port) = (options.clients + 100, ports::reserve());
        let directives = format!("maxclients {clients}\n{directives}");
        let deployment = Deployment::start_for_measurement(&options.ours, &directives)?;
        let peers = deployment.servers.iter().map(|server| format!("127.0.0.1:{}", server.port));
        let mut command = std::process::Command::new(&options.ours);
        command.args(["proxy", "--deployment", &Vec::from_iter(peers).join(",")]);
        command.args(["--port", &port.to_string(), "--clients", &clients.to_string()]);
        let proxy = ServerOptions::custom(command, port).spawn_in(testkit::TestDir::new())?;
        eventually("the proxy serves", || proxy.query("SET ready 1").map(drop))?;
        Ok(ProxiedDeployment { deployment, proxy })
    }

    /// Returns the resident bytes of the proxy, the primary and a replica.
    fn print_memory(&self, what: &str) -> Result<[u64; 3]> {
        let (servers, primary) = (&self.deployment.servers, self.deployment.try_primary()?);
        let resident = [&self.proxy, &servers[primary], &servers[(primary + 1) % servers.len()]]
            .map(Server::resident);
        let mut connection = servers[primary].connect()?;
        let logs = connection.info_in("deployment", "deployment_reply_logs")?;
        let bytes = connection.info_in("deployment", "deployment_reply_log_bytes")?;
        let (logs, bytes) = (logs.context("no logs")?, bytes.context("no bytes")?.parse::<u64>()?);
        let [proxy, primary, replica] = resident.map(|bytes| bytes >> 20);
        println!("{what:<34}{proxy:>11}{primary:>13}{replica:>13}{logs:>8}{:>9}", bytes >> 10);
        ensure!(bytes <= MAX_TABLE_BYTES, "the reply table exceeds its limit");
        Ok(resident)
    }

    fn connect_for_each_request(&self, rounds: u32) -> Result<()> {
        let mut first = None;
        for round in 0..rounds {
            for count in round * SHORT_CONNECTIONS + 1..=(round + 1) * SHORT_CONNECTIONS {
                let mut client = connect(self.proxy.port)?;
                client.write_all(&requests(["INCR short"]))?;
                expect_count(&mut client, count)?;
            }
            let count = (round + 1) * SHORT_CONNECTIONS;
            let resident = self.print_memory(&format!("{count} connections, one at a time"))?;
            let mut pairs = resident.iter().zip(first.get_or_insert(resident));
            ensure!(pairs.all(|(now, first)| *now <= *first + MAX_GROWTH), "a process grows");
        }
        Ok(())
    }

    /// Each client increments a counter of its own, while the primary is killed twice.
    fn fail_over_with(&mut self, count: usize) -> Result<()> {
        let mut clients = Vec::new();
        for number in 0..count {
            let mut client = connect(self.proxy.port)?;
            client.write_all(&requests([format!("INCR count:{number}").as_str()]))?;
            expect_count(&mut client, 1)?;
            clients.push(client);
        }
        self.print_memory(&format!("{count} clients"))?;
        for round in [2, 3] {
            let primary = self.deployment.try_primary()?;
            for (number, client) in clients.iter_mut().enumerate() {
                client.write_all(&requests([format!("INCR count:{number}").as_str()]))?;
                if number == count / 2 {
                    self.deployment.servers[primary].process.kill();
                }
            }
            let began = std::time::Instant::now();
            clients.iter_mut().try_for_each(|client| expect_count(client, round))?;
            let waited = began.elapsed();
            self.deployment.servers[primary].try_restart()?;
            self.deployment.try_settle()?;
            self.print_memory(&format!("after a failover of {waited:.1?}"))?;
        }
        Ok(())
    }
}

fn expect_count(client: &mut TcpStream, count: u32) -> Result<()> {
    let expected = format!(":{count}\r\n");
    let mut reply = vec![0; expected.len()];
    client.read_exact(&mut reply).context("a client has no reply")?;
    ensure!(reply == expected.as_bytes(), "{} instead of {count}", reply.escape_ascii());
    Ok(())
}
