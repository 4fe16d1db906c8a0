//! Formats the topology for CLUSTER NODES, CLUSTER SLOTS and CLUSTER SHARDS.

use cluster::topology::{ClientLink, Endpoint, SlotRun};
use cluster::{NodeView, Topology};
use machine::Peer;
use session::Session;
use std::fmt::Write;
use wire::reply::Reply;

/// How a client is connected.
pub(crate) fn link_of(session: &Session) -> ClientLink {
    let ipv6 =
        matches!(session.peer, Peer::Tcp { local, .. } if local.ip().to_canonical().is_ipv6());
    ClientLink { tls: session.modes.tls, ipv6 }
}

/// CLUSTER NODES: one line per node. `link` selects the addresses, here and below.
pub(crate) fn nodes(topology: &Topology, link: ClientLink) -> String {
    topology.nodes.iter().map(|node| line(topology, node, link) + "\n").collect()
}

/// One line of CLUSTER NODES.
pub(crate) fn line(topology: &Topology, node: &NodeView, link: ClientLink) -> String {
    let mut text = format!(
        "{} {}:{}@{}{}{} {} {} {} {} {} {}",
        node.id,
        node.at.client_ip(link),
        node.at.client_port(link.tls),
        node.at.bus_port,
        if node.at.hostname.is_empty() { "" } else { "," },
        node.at.hostname,
        flags(node),
        node.primary.map_or(String::from("-"), |id| id.to_string()),
        node.ping_sent.millis(),
        node.pong_received.millis(),
        node.config_epoch,
        if node.linked || node.myself { "connected" } else { "disconnected" },
    );
    for (first, last) in topology.ranges(node.id) {
        // Writing to a String cannot fail.
        let _ =
            if first == last { write!(text, " {first}") } else { write!(text, " {first}-{last}") };
    }
    if let Some(moving) = topology.moving.as_ref().filter(|_| node.myself) {
        let _ = write!(text, "{moving}");
    }
    text
}

fn flags(node: &NodeView) -> String {
    let role = if node.primary.is_some() { "slave" } else { "master" };
    let words = [
        (node.myself, "myself"),
        (!node.handshake, role),
        (node.pfail && !node.fail, "fail?"),
        (node.fail, "fail"),
        (node.handshake, "handshake"),
        (node.no_address, "noaddr"),
        (node.no_failover, "nofailover"),
    ];
    let words: Vec<&str> =
        words.into_iter().filter(|(set, _)| *set).map(|(_, word)| word).collect();
    words.join(",")
}

/// CLUSTER SLOTS.
pub(crate) fn slots(topology: &Topology, prefer: &str, link: ClientLink, reply: &mut Reply<'_>) {
    reply.array(topology.runs.len());
    for &SlotRun { first, last, owner } in topology.runs.iter() {
        let owner = &topology.nodes[usize::from(owner)];
        let mut replicas: Vec<&NodeView> =
            topology.replicas(owner.id).filter(|node| !node.fail && !node.data.loading).collect();
        // Sort so that every node gives the same reply.
        replicas.sort_by_key(|replica| replica.id);
        reply.array(3 + replicas.len());
        reply.integer(i64::from(first));
        reply.integer(i64::from(last));
        for node in [owner].into_iter().chain(replicas) {
            slot_node(node, prefer, link, reply);
        }
    }
}

fn slot_node(node: &NodeView, prefer: &str, link: ClientLink, reply: &mut Reply<'_>) {
    reply.array(4);
    match prefer {
        "unknown-endpoint" => reply.null(),
        _ => reply.bulk(endpoint(&node.at, prefer, link).as_bytes()),
    }
    reply.integer(i64::from(node.at.client_port(link.tls)));
    reply.bulk(node.id.as_str().as_bytes());
    let (ip, hostname, zone) = (node.at.client_ip(link), &*node.at.hostname, &*node.at.zone);
    let others = [("ip", ip), ("hostname", hostname), ("availability-zone", zone)].into_iter();
    let others =
        others.filter(|(name, value)| *name != prefer && (*name == "ip" || !value.is_empty()));
    reply.map(others.clone().count());
    for (name, value) in others {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
}

/// Returns the endpoint for clients, according to `cluster-preferred-endpoint-type`.
pub(super) fn endpoint<'n>(at: &'n Endpoint, prefer: &str, link: ClientLink) -> &'n str {
    match prefer {
        "hostname" if at.hostname.is_empty() => "?",
        "hostname" => &at.hostname,
        "unknown-endpoint" => "",
        _ => at.client_ip(link),
    }
}

/// CLUSTER SHARDS. `offset` is this node's, which is newer than the one in the topology.
pub(crate) fn shards(
    topology: &Topology,
    prefer: &str,
    link: ClientLink,
    offset: u64,
    reply: &mut Reply<'_>,
) {
    let primaries: Vec<&NodeView> =
        topology.nodes.iter().filter(|node| node.primary.is_none() && !node.handshake).collect();
    // A primary that has been replaced stays in its shard until it returns as a replica.
    let (replaced, primaries): (Vec<&NodeView>, Vec<&NodeView>) =
        primaries.iter().partition(|node| {
            let succeeds = |new: &&NodeView| new.shard == node.shard && !new.fail;
            node.fail && topology.ranges(node.id).is_empty() && primaries.iter().any(succeeds)
        });
    reply.array(primaries.len());
    for primary in primaries {
        reply.map(2);
        reply.bulk(b"slots");
        let ranges = topology.ranges(primary.id);
        reply.array(ranges.len() * 2);
        for (first, last) in ranges {
            reply.integer(i64::from(first));
            reply.integer(i64::from(last));
        }
        reply.bulk(b"nodes");
        let former = replaced.iter().copied().filter(|node| node.shard == primary.shard);
        let all = [primary].into_iter().chain(former);
        let nodes: Vec<&NodeView> =
            all.flat_map(|node| [node].into_iter().chain(topology.replicas(node.id))).collect();
        reply.array(nodes.len());
        for node in nodes {
            let offset = if node.myself { offset } else { node.data.offset };
            shard_node(node, prefer, link, offset, reply);
        }
    }
}

fn shard_node(node: &NodeView, prefer: &str, link: ClientLink, offset: u64, reply: &mut Reply<'_>) {
    let role = if node.primary.is_some() { "replica" } else { "master" };
    let health = match (node.fail, node.data.loading) {
        (true, _) => "fail",
        (_, true) => "loading",
        _ => "online",
    };
    let hostname = node.at.hostname.as_str();
    let zone = node.at.zone.as_str();
    let ports = [("port", node.at.client_port(false)), ("tls-port", node.at.client_port(true))];
    let ports = ports.into_iter().filter(|(_, port)| *port > 0);
    reply.map(
        6 + ports.clone().count()
            + usize::from(!hostname.is_empty())
            + usize::from(!zone.is_empty()),
    );
    reply.bulk(b"id");
    reply.bulk(node.id.as_str().as_bytes());
    for (name, port) in ports {
        reply.bulk(name.as_bytes());
        reply.integer(i64::from(port));
    }
    let words = [
        ("ip", node.at.client_ip(link)),
        ("endpoint", endpoint(&node.at, prefer, link)),
        ("hostname", hostname),
        ("role", role),
    ];
    for (name, value) in words.into_iter().filter(|word| *word != ("hostname", "")) {
        reply.bulk(name.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"replication-offset");
    reply.integer(offset as i64);
    reply.bulk(b"health");
    reply.bulk(health.as_bytes());
    if !zone.is_empty() {
        reply.bulk(b"availability-zone");
        reply.bulk(zone.as_bytes());
    }
}
