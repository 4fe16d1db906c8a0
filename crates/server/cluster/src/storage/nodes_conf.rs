//! The nodes.conf format: the lines of CLUSTER NODES, followed by the epochs.

use crate::NodeId;
use crate::epochs::Epochs;
use crate::markers::Job;
use crate::members::{LinkState, Member, MemberKey, Members, NodeAddress, NodeLabels};
use crate::ownership::Slots;
use crate::topology::ClientAddress;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;
use machine::{Instant, Span};
use wire::bus::{SlotSet, flag};
use wire::percent::{self, AsciiSet, NON_ALPHANUMERIC};
use wire::slot::SLOTS;

/// Names of flags, in the order they are written.
const FLAGS: [(u16, &str); 8] = [
    (flag::MYSELF, "myself"),
    (flag::PRIMARY, "master"),
    (flag::REPLICA, "slave"),
    (flag::PFAIL, "fail?"),
    (flag::FAIL, "fail"),
    (flag::HANDSHAKE, "handshake"),
    (flag::NO_ADDRESS, "noaddr"),
    (flag::NO_FAILOVER, "nofailover"),
];

/// Renders a file that Redis 7.0, 7.2 and Valkey can read. Redis 7.0 would take 7.2's auxiliary
/// fields as part of the hostname, so they are written as `vars`, where all skip unknown names.
pub(crate) fn render(members: &Members, slots: &Slots, epochs: Epochs, tls_bus: bool) -> String {
    let mut text = String::new();
    for (key, member) in members.iter().filter(|(_, member)| !member.is(flag::HANDSHAKE)) {
        line(&mut text, key, member, members, slots);
    }
    let named = |fact: &dyn Fn(&Member) -> Option<String>| {
        let of = |(_, member): (MemberKey, &Member)| Some((member.id(), fact(member)?));
        let all: Vec<String> =
            members.iter().filter_map(of).map(|(id, fact)| format!("{id}={fact}")).collect();
        all.join(",")
    };
    let shards = named(&|member| member.label().shard.map(|shard| format!("{shard}")));
    let names =
        named(&|member| Some(member.label().human_name.clone()).filter(|name| !name.is_empty()));
    // Both ports, because `tls-cluster` may have changed when the file is read.
    let ports = named(&|member| {
        let (tcp, tls) = member.address().ports(tls_bus);
        (tls != 0).then(|| format!("{tcp}/{tls}"))
    });
    let zones = named(&|member| Some(escape(&member.label().zone)).filter(|zone| !zone.is_empty()));
    let clients = named(&|member| {
        let client @ ClientAddress { ipv4, ipv6, tcp_port, tls_port } = &member.label().client;
        (*client != ClientAddress::default())
            .then(|| format!("{ipv4}/{ipv6}/{tcp_port}/{tls_port}"))
    });
    let variables = ["shards", "names", "ports", "zones", "clients"];
    for (variable, value) in variables.into_iter().zip([shards, names, ports, zones, clients]) {
        if !value.is_empty() {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "vars {variable} {value}");
        }
    }
    if let Some(job) = slots.given_job().filter(|_| members.me().is_primary()) {
        let _ = writeln!(text, "vars givenSlots {job}");
    }
    let Epochs { current, last_vote, acknowledged, longest_grant } = epochs;
    if let Some(duration) = longest_grant {
        let _ = writeln!(text, "vars longestGrant {}", duration.as_millis());
    }
    if let Some(epoch) = acknowledged {
        let _ = writeln!(text, "vars acknowledgedEpoch {epoch}");
    }
    let _ = writeln!(text, "vars currentEpoch {current} lastVoteEpoch {last_vote}");
    text
}

/// The line with the nodes that recoveries have given up, if there are any.
pub(crate) fn render_given_up(nodes: &BTreeSet<NodeId>) -> String {
    let ids: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
    if ids.is_empty() { String::new() } else { format!("vars givenUp {}\n", ids.join(",")) }
}

/// A zone is any text, so each byte that could end a field is written as `%XX`.
fn escape(zone: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    percent::encode(zone.as_bytes(), ESCAPED).collect()
}

fn unescape(text: &str) -> Option<String> {
    String::from_utf8(percent::decode(text.as_bytes())?).ok()
}

fn read_client_address(text: &str) -> Option<ClientAddress> {
    let [ipv4, ipv6, tcp, tls] = text.split('/').collect::<Vec<_>>()[..] else { return None };
    let (tcp_port, tls_port) = (tcp.parse().ok()?, tls.parse().ok()?);
    Some(ClientAddress { ipv4: ipv4.into(), ipv6: ipv6.into(), tcp_port, tls_port })
}

/// Parses what follows the address: the hostname, and the `name=value` fields that Redis 7.2 and
/// early Holdfast versions write. Also returns `tcp-port` and `tls-port`.
fn read_auxiliary(words: &str) -> Option<(NodeLabels, [Option<u16>; 2])> {
    let mut ports = [None; 2];
    let mut words = words.split(',');
    let mut label = NodeLabels { hostname: words.next()?.into(), ..NodeLabels::default() };
    for word in words {
        match word.split_once('=')? {
            ("shard-id", id) => label.shard = Some(NodeId::parse(id.as_bytes())?),
            ("nodename", name) => label.human_name = name.into(),
            ("tcp-port", port) => ports[0] = Some(port.parse().ok()?),
            ("tls-port", port) => ports[1] = Some(port.parse().ok()?),
            // Ignore fields of newer versions.
            _ => {}
        }
    }
    Some((label, ports))
}

fn line(text: &mut String, key: MemberKey, member: &Member, members: &Members, slots: &Slots) {
    let address = member.address();
    let _ = write!(text, "{} {}:{}@{}", member.id(), address.ip, address.port, address.bus_port);
    if !member.label().hostname.is_empty() {
        let _ = write!(text, ",{}", member.label().hostname);
    }
    text.push(' ');
    // This node must know its former primary as a replica after a restart, even if that is still
    // listed with slots: it may have the only copy of the data.
    let is_conceding =
        member.is_primary() && members.announced_primary(key) == Some(members.me().id());
    let flags = member.flags() ^ if is_conceding { flag::PRIMARY | flag::REPLICA } else { 0 };
    let names: Vec<&str> =
        FLAGS.iter().filter(|(flag, _)| flags & flag != 0).map(|(_, name)| *name).collect();
    let names = if names.is_empty() { "noflags".into() } else { names.join(",") };
    let primary = member.primary().and_then(|id| members.by_id(id));
    let primary = primary.or(is_conceding.then(|| members.me()));
    let owner = primary.map_or("-".into(), |primary| format!("{}", primary.id()));
    let ping = member.times.ping_sent.map_or(0, |_| member.times.ping_wall.millis());
    let pong = member.times.pong_wall.millis();
    let epoch = primary.map_or(member.config_epoch(), |primary| primary.config_epoch());
    let linked = member.is(flag::MYSELF) || matches!(member.link, LinkState::Up(..));
    let linked = if linked { "connected" } else { "disconnected" };
    let _ = write!(text, "{names} {owner} {ping} {pong} {epoch} {linked}");
    for (first, last) in slots.runs_of(key).filter(|_| !is_conceding) {
        let _ =
            if first == last { write!(text, " {first}") } else { write!(text, " {first}-{last}") };
    }
    if let Some(moving) = slots.migrations().filter(|_| member.is(flag::MYSELF)) {
        let _ = write!(text, "{moving}");
    }
    text.push('\n');
}

/// The contents of nodes.conf.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) members: Members,
    pub(crate) slots: Slots,
    pub(crate) epochs: Epochs,
    pub(crate) given_up: BTreeSet<NodeId>,
}

/// Checks whether a node could start with this content of nodes.conf.
///
/// # Errors
/// The number of the invalid line, counting from one.
pub fn check_nodes_conf(text: &[u8], tls_bus: bool) -> Result<(), usize> {
    let me = Member::new(NodeId::random(|| 0), flag::MYSELF | flag::PRIMARY, Instant(0));
    parse(text, &me, tls_bus, Instant(0)).map(drop)
}

/// Parses the file. The error is the number of the invalid line, counting from one.
pub(crate) fn parse(
    text: &[u8],
    me: &Member,
    tls_bus: bool,
    now: Instant,
) -> Result<Loaded, usize> {
    let mut loaded = Loaded {
        members: Members::new(me.clone()),
        slots: Slots::new(),
        epochs: Epochs::default(),
        given_up: BTreeSet::new(),
    };
    let (mut found, mut count) = (false, 0);
    let mut variables = Vec::new();
    let text = wire::text_file::normalize(text);
    for (index, raw) in text.split(|byte| *byte == b'\n').enumerate() {
        count = index + 1;
        let line = core::str::from_utf8(raw).map_err(|_| count)?;
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        match words.first() {
            None => {}
            Some(&"vars") => variables.push((count, words)),
            Some(_) => {
                let mine = node(&words, &mut loaded, tls_bus, now).ok_or(count)?;
                if mine && core::mem::replace(&mut found, true) {
                    return Err(count);
                }
            }
        }
    }
    if !found {
        return Err(count);
    }
    // Variables may refer to nodes on later lines.
    for (line, words) in variables {
        vars(&words[1..], &mut loaded, tls_bus).ok_or(line)?;
    }
    let newest = loaded.members.max_epoch();
    loaded.epochs.current = loaded.epochs.current.max(newest);
    Ok(loaded)
}

fn vars(words: &[&str], loaded: &mut Loaded, tls_bus: bool) -> Option<()> {
    for pair in words.chunks(2) {
        let [name, value] = pair else { return None };
        match *name {
            "currentEpoch" => loaded.epochs.current = value.parse().ok()?,
            "lastVoteEpoch" => loaded.epochs.last_vote = value.parse().ok()?,
            "acknowledgedEpoch" => loaded.epochs.acknowledged = Some(value.parse().ok()?),
            "longestGrant" => {
                let millis: u32 = value.parse().ok()?;
                loaded.epochs.longest_grant = Some(Span::millis(millis.into()));
            }
            "givenUp" => {
                let ids = value.split(',').map(|id| NodeId::parse(id.as_bytes()));
                loaded.given_up = ids.collect::<Option<_>>()?;
            }
            "givenSlots" => loaded.slots.restore_given_job(Job::parse(value)?),
            "shards" | "names" | "ports" | "zones" | "clients" => {
                for fact in value.split(',') {
                    let (id, fact) = fact.split_once('=')?;
                    let key = loaded.members.key(NodeId::parse(id.as_bytes())?);
                    let Some(member) = key.and_then(|key| loaded.members.get_mut(key)) else {
                        continue;
                    };
                    let (mut label, mut address) =
                        (member.label().clone(), member.address().clone());
                    match *name {
                        "shards" => label.shard = Some(NodeId::parse(fact.as_bytes())?),
                        "ports" => {
                            let (tcp, tls) = fact.split_once('/')?;
                            address.set_ports(tls_bus, (tcp.parse().ok()?, tls.parse().ok()?));
                        }
                        "zones" => label.zone = unescape(fact)?,
                        "clients" => label.client = read_client_address(fact)?,
                        _ => label.human_name = fact.into(),
                    }
                    member.set_label(label);
                    member.set_address(address);
                }
            }
            // Ignore variables of newer versions.
            _ => {}
        }
    }
    Some(())
}

/// Parses the line of one node. Returns whether it is this node.
fn node(words: &[&str], loaded: &mut Loaded, tls_bus: bool, now: Instant) -> Option<bool> {
    let [id, place, flags, primary, _ping, _pong, epoch, _link, ranges @ ..] = words else {
        return None;
    };
    let id = NodeId::parse(id.as_bytes())?;
    let key = lookup(id, &mut loaded.members, now);
    let primary = match *primary {
        "-" => None,
        primary => Some(NodeId::parse(primary.as_bytes())?),
    };
    if let Some(primary) = primary {
        lookup(primary, &mut loaded.members, now);
    }
    let member = loaded.members.get_mut(key)?;
    let (address, rest) = place.split_once(',').unwrap_or((place, ""));
    let (label, named_ports) = read_auxiliary(rest)?;
    member.set_label(label);
    let (ip, ports) = address.rsplit_once(':')?;
    let (port, bus_port) = ports.split_once('@').unwrap_or((ports, ""));
    let port: u16 = port.parse().ok()?;
    let bus_port = match bus_port {
        "" => port.wrapping_add(10_000),
        bus_port => bus_port.parse().ok()?,
    };
    let mut address = NodeAddress { ip: ip.into(), port, bus_port, other_port: 0 };
    if let [tcp, tls] = named_ports
        && tcp.or(tls).is_some()
    {
        // The port in the address is the one that has no field.
        address.set_ports(tls_bus, (tcp.unwrap_or(port), tls.unwrap_or(port)));
    }
    member.set_address(address);
    for name in flags.split(',').filter(|name| *name != "noflags") {
        member.set(FLAGS.iter().find(|(_, known)| *known == name)?.0, true);
    }
    member.set_primary(primary);
    member.times.failed = now;
    member.set_config_epoch(if primary.is_some() { 0 } else { epoch.parse().ok()? });
    let mine = member.is(flag::MYSELF);
    let mut owned = SlotSet::default();
    for range in ranges {
        if let Some(open) = range.strip_prefix('[') {
            reopen(open, mine, loaded)?;
            continue;
        }
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        if first > last || usize::from(last) >= SLOTS {
            return None;
        }
        owned.set_run(first, last, true);
    }
    loaded.slots.set_all(&owned, Some(key), &mut loaded.members);
    if mine && key != loaded.members.my_key() {
        loaded.members.set_me(key);
    }
    Some(mine)
}

/// Parses an open slot: `slot->-id]` or `slot-<-id]`.
fn reopen(text: &str, mine: bool, loaded: &mut Loaded) -> Option<()> {
    let (slot, rest) = text.strip_suffix(']')?.split_once('-')?;
    let slot: u16 = slot.parse().ok().filter(|slot| usize::from(*slot) < SLOTS)?;
    let (giving, id) = match rest.split_once('-')? {
        (">", id) => (true, id),
        ("<", id) => (false, id),
        _ => return None,
    };
    let peer = NodeId::parse(id.as_bytes())?;
    // Only this node's own migrations are tracked.
    if mine {
        loaded.slots.reopen(slot, peer, giving);
    }
    Some(())
}

fn lookup(id: NodeId, members: &mut Members, now: Instant) -> MemberKey {
    members.key(id).unwrap_or_else(|| members.add(Member::new(id, 0, now)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "\
1111111111111111111111111111111111111111 10.0.0.1:7000@17000,a.example \
myself,master - 0 0 3 connected 0-5460 16000
2222222222222222222222222222222222222222 10.0.0.2:7000@17000 \
slave 1111111111111111111111111111111111111111 0 1700000000000 3 disconnected
vars shards 1111111111111111111111111111111111111111=3333333333333333333333333333333333333333
vars names 1111111111111111111111111111111111111111=eins,\
2222222222222222222222222222222222222222=zwölf
vars currentEpoch 9 lastVoteEpoch 8
";

    /// As 7.2 and 83e50db write it.
    const NAMED: &str = "\
1111111111111111111111111111111111111111 10.0.0.1:7000@17000,a.example,nodename=eins,\
shard-id=3333333333333333333333333333333333333333 \
myself,master - 0 0 3 connected 0-5460 16000
2222222222222222222222222222222222222222 10.0.0.2:7000@17000,,nodename=zwölf \
slave 1111111111111111111111111111111111111111 0 1700000000000 3 disconnected
vars currentEpoch 9 lastVoteEpoch 8
";

    fn new_myself() -> Member {
        Member::new(NodeId([b'f'; 40]), flag::MYSELF | flag::PRIMARY, Instant(0))
    }

    #[test]
    fn a_file_is_read_and_written() {
        let loaded = parse(FILE.as_bytes(), &new_myself(), false, Instant(5)).expect("it is valid");
        assert_eq!(loaded.members.len(), 2);
        assert_eq!(loaded.members.me().slots(), 5462);
        assert_eq!((loaded.epochs.current, loaded.epochs.last_vote), (9, 8));
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, FILE.replace("1700000000000", "0"));
        let loaded =
            parse(NAMED.as_bytes(), &new_myself(), false, Instant(5)).expect("it is valid");
        assert_eq!(render(&loaded.members, &loaded.slots, loaded.epochs, false), text);
    }

    /// As f45fa1d3 writes it. Files of 83e50db and 7ca026d4 lack the variable, and both skip it.
    #[test]
    fn an_acknowledged_claim_outlives_the_process() {
        let read = |text: &str| {
            parse(text.as_bytes(), &new_myself(), false, Instant(5)).expect("it is valid")
        };
        assert_eq!(read(FILE).epochs.acknowledged, None);
        let file = FILE.replace("vars currentEpoch", "vars acknowledgedEpoch 3\nvars currentEpoch");
        let loaded = read(&file);
        assert_eq!(loaded.epochs.acknowledged, Some(3));
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, file.replace("1700000000000", "0"));
    }

    /// Written since `3fac7752`. Files of `7703b4fe` lack the variable, and that release skips it.
    #[test]
    fn the_longest_grant_outlives_the_process() {
        let read = |text: &str| parse(text.as_bytes(), &new_myself(), false, Instant(5)).unwrap();
        assert_eq!(read(FILE).epochs.longest_grant, None);
        let file = FILE.replace("vars currentEpoch", "vars longestGrant 15000\nvars currentEpoch");
        let loaded = read(&file);
        assert_eq!(loaded.epochs.longest_grant, Some(Span::secs(15)));
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, file.replace("1700000000000", "0"));
    }

    /// As the commit "Recover from a lost majority by starting a generation" writes it. Files of
    /// `384ff15f` lack the variable, and that release skips it.
    #[test]
    fn given_up_nodes_outlive_the_process() {
        let read = |text: &str| parse(text.as_bytes(), &new_myself(), false, Instant(5)).unwrap();
        assert_eq!(render_given_up(&read(FILE).given_up), "");
        let line = format!("vars givenUp {},{}\n", "1".repeat(40), "2".repeat(40));
        assert_eq!(render_given_up(&read(&format!("{FILE}{line}")).given_up), line);
    }

    /// Files of `7703b4fe` lack the variables, and that release skips them.
    #[test]
    fn zones_and_client_addresses_outlive_the_process() {
        let id = "1".repeat(40);
        let lines = format!("vars zones {id}=a%20%2C%C3%BC\nvars clients {id}=/::1/7/0\n");
        let file = FILE.replace("vars currentEpoch", &(lines + "vars currentEpoch"));
        let loaded = parse(file.as_bytes(), &new_myself(), false, Instant(5)).unwrap();
        let NodeLabels { zone, client, .. } = loaded.members.me().label();
        assert_eq!((&**zone, &*client.ipv6, client.tcp_port), ("a ,ü", "::1", 7));
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, file.replace("1700000000000", "0"));
    }

    /// As redis-server writes them; only our own moves mean something.
    #[test]
    fn open_slots_outlive_the_process() {
        let open = " [5->-2222222222222222222222222222222222222222] \
                    [9000-<-2222222222222222222222222222222222222222]";
        let file = FILE.replace(" 16000\n", &format!(" 16000{open}\n"));
        let read = |text: &str| parse(text.as_bytes(), &new_myself(), false, Instant(5));
        let loaded = read(&file).expect("it is valid");
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, file.replace("1700000000000", "0"));
        // A peer without a line of its own does not become a member.
        let unknown = file.replace("->-2", "->-f");
        let loaded = read(&unknown).expect("it is valid");
        let text = render(&loaded.members, &loaded.slots, loaded.epochs, false);
        assert_eq!(text, unknown.replace("1700000000000", "0"));
        let theirs = FILE.replace("3 disconnected", &format!("3 disconnected{open}"));
        let loaded = read(&theirs).expect("it is valid");
        assert!(loaded.slots.migrations().is_none());
        for bad in ["[5->-2]", "[5->-", "[16384-<-22", "[x]", "[5-=-22", "[5->-2222"] {
            let file = FILE.replace(" 16000\n", &format!(" {bad}\n"));
            assert_eq!(read(&file).err(), Some(1), "{bad}");
        }
    }

    #[test]
    fn both_client_ports_are_read_from_redis_and_survive_a_change_of_tls_cluster() {
        let file =
            NAMED.replace("=eins,", "=eins,tls-port=7100,").replace(",,", ",,tcp-port=6000,");
        let read =
            |text: &str, tls| parse(text.as_bytes(), &new_myself(), tls, Instant(0)).unwrap();
        let ports = |loaded: &Loaded, tls| -> Vec<_> {
            loaded.members.iter().map(|(_, member)| member.address().ports(tls)).collect()
        };
        for (before, after) in [(false, true), (true, false), (true, true)] {
            let loaded = read(&file, before);
            assert_eq!(ports(&loaded, before), [(7000, 7100), (6000, 7000)]);
            let text = render(&loaded.members, &loaded.slots, loaded.epochs, before);
            assert_eq!(ports(&read(&text, after), after), ports(&loaded, before));
        }
        // Redis 7.0 writes only the port that has the transport of the bus.
        assert_eq!(ports(&read(FILE, true), true), [(0, 7000); 2]);
    }

    #[test]
    fn corruption_is_reported_with_its_line() {
        let bad = |text: &str| parse(text.as_bytes(), &new_myself(), false, Instant(0)).err();
        assert_eq!(bad(&FILE.replace("slave", "snail")), Some(2));
        assert_eq!(bad(&FILE.replace("0-5460", "0-16384")), Some(1));
        assert_eq!(bad(&FILE.replace("lastVoteEpoch 8", "lastVoteEpoch")), Some(5));
        assert_eq!(bad(&FILE.replace("=eins", "")), Some(4));
        assert!(bad(&FILE.replace("myself,", "")).is_some());
    }
}
