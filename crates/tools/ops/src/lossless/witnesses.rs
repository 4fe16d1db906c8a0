//! Parses lists of witnesses, and chooses witnesses among the processes of a deployment.

use client::{Address, address};
use std::collections::BTreeSet;
use std::net::IpAddr;
use survey::{Deployment, Node, Role, name};

/// A process that could be a witness.
#[derive(Clone, Debug)]
struct Candidate {
    address: Address,
    host: String,
    /// Lower is better, among candidates on equally used hosts.
    rank: u8,
}

/// Parses three or five distinct addresses, separated by commas or spaces.
///
/// # Errors
/// An address is invalid or repeated, or their number is wrong.
pub fn parse(text: &str) -> Result<Vec<Address>, String> {
    let words = text.split([',', ' ']).filter(|word| !word.is_empty());
    let witnesses: Vec<Address> =
        words.map(address::parse).collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    match BTreeSet::from_iter(&witnesses).len() {
        count if count < witnesses.len() => Err(String::from("a witness is named twice")),
        3 | 5 => Ok(witnesses),
        count => Err(format!("three or five witnesses are needed, not {count}")),
    }
}

/// The value of `lossless-witnesses`.
pub fn text(witnesses: &[Address]) -> String {
    witnesses.iter().map(name).collect::<Vec<_>>().join(" ")
}

/// Whether two lists have the same witnesses, in any order.
pub(crate) fn are_same(one: &[Address], other: &[Address]) -> bool {
    BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
}

/// Five witnesses if there are that many hosts, and otherwise three. `None` if there are too few
/// processes.
pub(crate) fn choose(deployment: &Deployment) -> Option<Vec<Address>> {
    spread(candidates(deployment))
}

fn spread(mut candidates: Vec<Candidate>) -> Option<Vec<Address>> {
    let hosts = BTreeSet::from_iter(candidates.iter().map(|candidate| &candidate.host)).len();
    let mut used = Vec::new();
    let next = |_| {
        let best = take_best(&mut candidates, &used)?;
        used.push(best.host);
        Some(best.address)
    };
    (0..if hosts >= 5 { 5 } else { 3 }).map(next).collect()
}

/// The process that should take the place of `leaving` among these witnesses.
pub(crate) fn successor(
    deployment: &Deployment,
    witnesses: &[Address],
    leaving: &Node,
) -> Option<Address> {
    let mut candidates = candidates(deployment);
    let taken: Vec<usize> =
        witnesses.iter().filter_map(|witness| deployment.find(witness)).collect();
    candidates.retain(|candidate| {
        deployment.find(&candidate.address).is_some_and(|index| !taken.contains(&index))
    });
    let staying = witnesses.iter().filter(|witness| !leaving.is_at(witness));
    let used: Vec<String> = staying.map(|witness| deployment.host_of(witness).into()).collect();
    take_best(&mut candidates, &used).map(|best| best.address)
}

fn take_best(candidates: &mut Vec<Candidate>, used_hosts: &[String]) -> Option<Candidate> {
    let cost = |candidate: &Candidate| {
        (used_hosts.iter().filter(|host| **host == candidate.host).count(), candidate.rank)
    };
    let best = (0..candidates.len()).min_by_key(|index| cost(&candidates[*index]))?;
    Some(candidates.remove(best))
}

/// The reachable Holdfast processes, at the addresses that their peers use.
fn candidates(deployment: &Deployment) -> Vec<Candidate> {
    let is_local = |address: &Address| is_loopback(deployment.host_of(address));
    let candidate = |(index, node): (usize, &Node)| {
        let has_keyspace =
            deployment.shard_of(index).is_some_and(|shard| deployment.has_keyspace(shard));
        // No client keeps a Sentinel busy, and a cluster needs a majority of its primaries anyway.
        let rank = match node.role {
            Role::Sentinel => node.reading()?.info.field("holdfast_version").map(|_| 0)?,
            _ if node.lossless().is_none() => return None,
            _ if !has_keyspace => 3,
            Role::Primary => 1,
            Role::Replica => 2,
        };
        // The first address may be the one that the operator typed, which no peer needs to reach.
        let by_peers = node.addresses().skip(1).chain([&node.address]);
        let address = by_peers.min_by_key(|address| is_local(address))?;
        Some(Candidate { address: address.clone(), host: deployment.host_of(address).into(), rank })
    };
    let mut all: Vec<_> = deployment.nodes.iter().enumerate().filter_map(candidate).collect();
    // On another host, a loopback address means another process.
    if all.iter().any(|candidate| !is_loopback(&candidate.host)) {
        all.retain(|candidate| !is_loopback(&candidate.host));
    }
    all
}

fn is_loopback(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The witnesses among these addresses, whose ports are their ranks.
    fn chosen(addresses: &str) -> Option<String> {
        let candidate = |word| {
            let address = address::parse(word).unwrap();
            Candidate { host: address.0.clone(), rank: address.1 as u8, address }
        };
        spread(addresses.split(' ').map(candidate).collect()).map(|witnesses| text(&witnesses))
    }

    #[test]
    fn different_hosts_matter_more_than_roles() {
        assert_eq!(chosen("a:1 a:2 b:2 b:1 c:9").unwrap(), "a:1 b:1 c:9");
        assert_eq!(chosen("a:3 a:2 a:1 b:9").unwrap(), "a:1 b:9 a:2");
        assert_eq!(chosen("a:1 a:2 b:1 c:1 d:1 d:2").unwrap(), "a:1 b:1 c:1");
        assert_eq!(chosen("a:1 b:1 c:1 d:1 e:2 f:1").unwrap(), "a:1 b:1 c:1 d:1 f:1");
        assert_eq!(chosen("a:1 b:1"), None);
    }

    #[test]
    fn a_list_has_three_or_five_distinct_addresses() {
        assert_eq!(text(&parse("a:1,[::1]:2, b:3").unwrap()), "a:1 [::1]:2 b:3");
        for wrong in ["", "a:1 b:1", "a:1 b:1 c:1 d:1", "a:1 b:1 c:1 a:1", "a:1 b:1 c"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
