//! `--zones`: a large lossless cluster in three zones loses one of them.
//!
//! Each shard has its primary and its replica in different zones, and each zone has one of the
//! three witnesses that all shards share. The nodes start from a complete nodes.conf, and are then
//! adopted as a deployment.

use crate::deployment::{Deployment, Health, Outcome, Server};
use crate::gossip_cost;
use crate::server::{PORT, ip};
use machine::Span;
use std::time::Duration;
use wire::slot::{SLOTS, slot};
use wire::value::Value;

const ZONES: usize = 3;
const BUS_PORT: u16 = PORT + 10_000;
/// The one-way latency within a zone, and between zones.
const LATENCIES: [Span; 2] = [Span::micros(100), Span::micros(500)];
/// By then every shard must have acknowledged a write.
const LIMIT: Span = Span::secs(3);
/// How often the shards are checked.
const STEP: Span = Span::millis(10);
/// Half of the node timeout, in which every node renews all its grants.
const PERIOD: Span = Span::millis(7500);

struct Zones {
    deployment: Deployment,
    shards: usize,
    /// A key of each shard, and its slot.
    keys: Vec<(String, u16)>,
    /// How often each key has been incremented.
    writes: i64,
    traffic: Vec<Traffic>,
}

/// The bytes per second that an ordinary primary has sent in one phase.
#[derive(Debug)]
pub(crate) struct Traffic {
    total: f64,
    bus: f64,
}

/// What a group of nodes has sent and computed so far, on average.
#[derive(Clone, Copy)]
struct Usage {
    sent: u64,
    sent_on_bus: u64,
    cpu: Duration,
}

/// Runs the experiment with about so many nodes, and prints the results as they come. Returns the
/// traffic of each phase.
pub(crate) fn run(nodes: usize) -> Outcome<Vec<Traffic>> {
    let mut zones = Zones::start(nodes.div_ceil(2).max(ZONES));
    zones.write_all(Span::secs(30))?;
    zones.deployment.stop_polling();
    zones.deployment.adopt_with_witnesses()?;
    zones.deployment.world.run_for(Span::secs(3));
    println!("per second            sent by a node   CPU   by a witness   CPU   on the bus");
    zones.measure("at rest", PERIOD, |_| Ok(()))?;
    zones.write_all(STEP)?;
    let lost: Vec<usize> =
        (0..2 * zones.shards).filter(|server| zones.zone(*server) == 0).collect();
    for server in &lost {
        zones.deployment.crash(*server);
    }
    let times = zones.measure("the next 3 s", LIMIT, |zones| zones.write_all(LIMIT))?;
    for (zone, name) in [(0, "its primary"), (2, "its replica"), (1, "no node")] {
        let longest =
            times.iter().skip(zone).step_by(ZONES).max().map_or(0, |longest| longest.as_millis());
        println!("  a shard that lost {name} writes within {longest} ms");
    }
    zones.deployment.world.run_for(Span::secs(7));
    zones.measure("until they are FAIL", Span::secs(15), |_| Ok(()))?;
    zones.write_all(STEP)?;
    let failed = |server: &Server| {
        let view = server.view.borrow();
        view.topology.iter().flat_map(|topology| &topology.nodes).filter(|node| node.fail).count()
    };
    let mut running =
        zones.deployment.servers.iter().filter(|server| server.health == Health::Running);
    if running.any(|server| failed(server) != lost.len()) {
        return Err(String::from("not exactly the lost nodes are marked as failed"));
    }
    Ok(zones.traffic)
}

impl Zones {
    /// Server `n` is the primary of shard `n`, and server `shards + n` its replica.
    fn start(shards: usize) -> Self {
        let mut shape = gossip_cost::shape(shards);
        shape.witnesses = (0..ZONES).collect();
        let mut keys = vec![(String::new(), 0); shards];
        for key in (0..50 * shards).map(|number| format!("k{number}")) {
            let slot = slot(key.as_bytes());
            keys[usize::from(slot) * shards / SLOTS] = (key, slot);
        }
        let deployment = Deployment::new(1, shape);
        let mut zones = Zones { deployment, shards, keys, writes: 0, traffic: Vec::new() };
        let hosts = zones.deployment.hosts();
        for (server, host) in hosts.iter().enumerate() {
            for (peer, to) in hosts.iter().enumerate().filter(|(peer, _)| *peer != server) {
                let latency = LATENCIES[usize::from(zones.zone(server) != zones.zone(peer))];
                zones.deployment.world.link(*host, *to).latency = latency.0;
            }
            let text = zones.nodes_conf(server);
            zones.deployment.world.write_file(*host, "nodes.conf", text.as_bytes());
            zones.deployment.pause(server);
        }
        // All listen before the first one connects, but their crons do not coincide.
        for server in 0..hosts.len() {
            zones.deployment.resume(server);
            zones.deployment.world.run_for(Span(Span::millis(90).0 / hosts.len() as u64));
        }
        zones.deployment.world.measure_cpu();
        zones
    }

    fn zone(&self, server: usize) -> usize {
        (server % self.shards + server / self.shards) % ZONES
    }

    fn nodes_conf(&self, own: usize) -> String {
        let id = |server: usize| format!("{server:04x}").repeat(10);
        let first_slot = |shard: usize| (shard * SLOTS).div_ceil(self.shards);
        let line = |server: usize| {
            let (shard, myself) =
                (server % self.shards, if server == own { "myself," } else { "" });
            let address = format!("{}:{PORT}@{BUS_PORT},,shard-id={}", ip(server), id(shard));
            let slots = format!("{}-{}", first_slot(shard), first_slot(shard + 1) - 1);
            let (role, slots, epoch) = match server == shard {
                true => ("master -".into(), slots, shard + 1),
                // A primary that knew its replica would have to recover first, as after a crash.
                false if shard == own => ("master -".into(), String::new(), 0),
                false => (format!("slave {}", id(shard)), String::new(), 0),
            };
            format!("{} {address} {myself}{role} 0 0 {epoch} connected {slots}\n", id(server))
        };
        (0..2 * self.shards).map(line).collect()
    }

    /// Increments the key of every shard once. Returns how long each had to wait.
    fn write_all(&mut self, limit: Span) -> Outcome<Vec<Span>> {
        let (d, since) = (&mut self.deployment, self.writes);
        let begun = d.world.time();
        let (mut asked, mut times) = (vec![None; self.shards], vec![None; self.shards]);
        self.writes += 1;
        while let Some(waiting) = times.iter().position(Option::is_none) {
            if d.world.time() >= begun + limit.0 {
                return Err(format!("shard {waiting} took no write in {} ms", limit.as_millis()));
            }
            for (shard, (key, slot)) in self.keys.iter().enumerate() {
                let writes = [shard, self.shards + shard]
                    .map(|server| d.servers[server].writes(*slot, d.world.time()));
                if writes == [true; 2] {
                    return Err(format!("shard {shard} has two writers"));
                }
                if let (None, Some(index)) =
                    (asked[shard], writes.iter().position(|is_writable| *is_writable))
                {
                    asked[shard] = Some(index * self.shards + shard);
                    d.send(index * self.shards + shard, &format!("INCR {key}"));
                }
            }
            d.world.run_for(STEP);
            for (shard, time) in times.iter_mut().enumerate() {
                match asked[shard].and_then(|server| d.take_reply(server)) {
                    None => {}
                    Some(Value::Integer(count)) if count == since + 1 => {
                        *time = Some(Span(d.world.time() - begun));
                    }
                    Some(Value::Error(_)) if since == 0 => asked[shard] = None,
                    Some(reply) => return Err(format!("shard {shard} replied {reply:?}")),
                }
            }
        }
        Ok(times.into_iter().flatten().collect())
    }

    /// Runs a phase for `length`, and adds a row with the mean cost for the nodes outside zone 0.
    fn measure<T>(
        &mut self,
        name: &str,
        length: Span,
        phase: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<T> {
        let (before, begun) = (self.usage(), self.deployment.world.time());
        let result = phase(self)?;
        let world = &mut self.deployment.world;
        world.run_for(Span((begun + length.0).saturating_sub(world.time())));
        let seconds = (self.deployment.world.time() - begun) as f64 / 1e9;
        let after = self.usage();
        let traffic = Traffic {
            total: (after[0].sent - before[0].sent) as f64 / seconds,
            bus: (after[0].sent_on_bus - before[0].sent_on_bus) as f64 / seconds,
        };
        print!("{name:<20}");
        for (after, before) in after.into_iter().zip(before) {
            let sent = (after.sent - before.sent) as f64 / 1e3;
            let cpu = (after.cpu - before.cpu).as_secs_f64() * 1e3;
            print!("{:>10.0} kB {:>6.1} ms", sent / seconds, cpu / seconds);
        }
        println!("{:>11.0}%", 100.0 * traffic.bus / traffic.total);
        self.traffic.push(traffic);
        Ok(result)
    }

    /// What an ordinary primary, and one that is a witness, have sent and computed on average.
    fn usage(&self) -> [Usage; 2] {
        [ZONES..self.shards, 0..ZONES].map(|servers| {
            let world = &self.deployment.world;
            let hosts = servers
                .filter(|server| self.zone(*server) != 0)
                .map(|server| self.deployment.servers[server].host);
            let count = hosts.clone().count().max(1) as u32;
            let sent: u64 = hosts.clone().map(|host| world.sent(host)).sum();
            let on_bus: u64 = hosts.clone().map(|host| world.sent_through(host, BUS_PORT)).sum();
            Usage {
                sent: sent / u64::from(count),
                sent_on_bus: on_bus / u64::from(count),
                cpu: hosts.map(|host| world.cpu(host)).sum::<Duration>() / count,
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn sixty_nodes_survive_the_loss_of_a_zone_without_flooding_the_bus() {
        let traffic = super::run(60).unwrap();
        assert!(traffic.iter().all(|phase| phase.bus < 2.0 * traffic[0].bus), "{traffic:?}");
        // The manager was in that zone, so all members poll each other until there is a new one.
        assert!(traffic[2].total < 2.0 * traffic[0].total, "{traffic:?}");
    }
}
