//! Maps keys to the servers of a pool.

use super::{Hash, Pool, hash};

/// How keys are spread over the servers of a pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Distribution {
    /// Consistent hashing: removing a server moves only its own keys.
    Ketama,
    /// The hash modulo the sum of the weights.
    Modula,
    /// A random server, regardless of key and weights.
    Random,
}

impl Distribution {
    /// All variants by their configuration name.
    pub(super) const NAMES: [(&str, Distribution); 3] = [
        ("ketama", Distribution::Ketama),
        ("modula", Distribution::Modula),
        ("random", Distribution::Random),
    ];
}

/// The key-to-server mapping of a pool.
///
/// Each distribution computes a number for a request, and each live server has points in the number
/// range. The request goes to the server of the first point at or above the number, wrapping around
/// after the last point.
#[derive(Clone, Debug)]
pub struct Ring {
    hash: Hash,
    hash_tag: Option<(u8, u8)>,
    distribution: Distribution,
    /// Name and weight of each server.
    servers: Vec<(String, u32)>,
    /// Sorted by position.
    points: Vec<Point>,
    /// The modulus of the `modula` and `random` distributions.
    divisor: u64,
}

#[derive(Clone, Copy, Debug)]
struct Point {
    at: u32,
    server: u32,
}

impl Ring {
    /// Builds the ring with all servers live.
    pub fn new(pool: &Pool) -> Self {
        let servers = pool.servers.iter().map(|server| (server.name.clone(), server.weight));
        let mut ring = Ring {
            hash: pool.hash,
            hash_tag: pool.hash_tag,
            distribution: pool.distribution,
            servers: servers.collect(),
            points: Vec::new(),
            divisor: 0,
        };
        ring.rebuild(&vec![true; pool.servers.len()]);
        ring
    }

    /// Rebuilds the ring from the live servers. `live` has one entry per server, in pool order.
    pub fn rebuild(&mut self, live: &[bool]) {
        let all = self.servers.iter().zip(0..).zip(live);
        let live = all.filter(|(_, live)| **live);
        let live: Vec<Live<'_>> =
            live.map(|(((name, weight), index), _)| (index, name.as_str(), *weight)).collect();
        let (points, divisor) = match self.distribution {
            Distribution::Ketama => (ketama(&live), 0),
            Distribution::Modula => {
                weighted_ranges(live.iter().map(|(index, _, weight)| (*index, *weight)))
            }
            Distribution::Random => weighted_ranges(live.iter().map(|(index, ..)| (*index, 1))),
        };
        (self.points, self.divisor) = (points, divisor);
    }

    /// Returns the index of the server for `key`, or `None` if no server is live. `random` is an
    /// arbitrary number that only [`Distribution::Random`] uses.
    pub fn server_for(&self, key: &[u8], random: u32) -> Option<usize> {
        let first = self.points.first()?;
        if self.servers.len() == 1 {
            return Some(0);
        }
        let number = match self.distribution {
            Distribution::Ketama => self.number(key),
            Distribution::Modula => (u64::from(self.number(key)) % self.divisor) as u32,
            Distribution::Random => (u64::from(random) % self.divisor) as u32,
        };
        let at = self.points.partition_point(|point| point.at < number);
        Some(self.points.get(at).unwrap_or(first).server as usize)
    }

    fn number(&self, key: &[u8]) -> u32 {
        // An empty key is not hashed.
        if key.is_empty() { 0 } else { self.hash.of(self.tagged(key)) }
    }

    /// Returns the key's hash tag if it has a non-empty one, otherwise the whole key.
    fn tagged<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let Some((open, close)) = self.hash_tag else { return key };
        let Some(start) = key.iter().position(|byte| *byte == open) else { return key };
        let rest = &key[start + 1..];
        match rest.iter().position(|byte| *byte == close) {
            None | Some(0) => key,
            Some(end) => &rest[..end],
        }
    }
}

/// A server's index, name and weight.
type Live<'a> = (u32, &'a str, u32);

/// Gives each server a consecutive range as long as its weight. Also returns the total length.
fn weighted_ranges(servers: impl Iterator<Item = (u32, u32)>) -> (Vec<Point>, u64) {
    let mut end = 0;
    let mut points = Vec::new();
    for (server, weight) in servers {
        end += u64::from(weight);
        points.push(Point { at: u32::try_from(end - 1).unwrap_or(u32::MAX), server });
    }
    (points, end)
}

/// Points of a server of average weight; four come from one digest.
const POINTS: f32 = 160.0;
/// The longest label a point is made from.
const MAX_LABEL_LEN: usize = 272;

/// Computes ketama points from MD5 digests of the server names.
fn ketama(servers: &[Live<'_>]) -> Vec<Point> {
    let sum: u64 = servers.iter().map(|(.., weight)| u64::from(*weight)).sum();
    let mut points = Vec::new();
    for (server, name, weight) in servers {
        // Same precision and order of operations as nutcracker: rounding changes the ring.
        let share = *weight as f32 / sum as f32;
        let digests = f64::from(share * POINTS / 4.0 * servers.len() as f32) + 1e-10;
        for digest in 0..(digests as f32).floor() as u32 {
            let mut label = format!("{name}-{digest}").into_bytes();
            label.truncate(MAX_LABEL_LEN);
            points.extend(hash::points(&label).map(|at| Point { at, server: *server }));
        }
    }
    // The sort is stable, so the earlier server wins a tie.
    points.sort_by_key(|point| point.at);
    points
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pools::NutcrackerConfig;

    const SERVERS: &str = "  servers:\n   - 127.0.0.1:1:1 a\n   - 127.0.0.1:2:3 bb\n   \
                           - 127.0.0.1:3:2 server3\n   - 127.0.0.1:4:1 127.0.0.1\n";

    fn pool(directives: &str) -> Pool {
        let text = format!("p:\n  listen: 127.0.0.1:9\n  redis: true\n{directives}{SERVERS}");
        NutcrackerConfig::read(text.as_bytes()).unwrap().pools.remove(0)
    }

    /// The places of 64 keys, a digit each.
    fn places(ring: &Ring) -> String {
        let key = |n: u32| match n % 2 {
            0 => format!("user{{{}}}x", n / 4),
            _ => format!("key:{n}"),
        };
        let address = |n| ring.server_for(key(n).as_bytes(), n).unwrap().to_string();
        (0..64).map(address).collect()
    }

    #[test]
    fn keys_are_where_nutcracker_puts_them() {
        for (directives, expected) in [
            (
                "  hash: fnv1a_64\n",
                "1212121222222222020232321212020222221212222222222222121212120202",
            ),
            (
                "  hash: md5\n  hash_tag: \"{}\"\n",
                "1210010011121010121310111011010021210100212311133131323121211112",
            ),
            (
                "  hash: crc16\n  distribution: modula\n",
                "1110323123231212010213121211222220211211121213121112101231303233",
            ),
            (
                "  hash: hsieh\n  distribution: modula\n  hash_tag: \"{}\"\n",
                "1010212311122220020031331111121001011312121102011212111123231011",
            ),
        ] {
            assert_eq!(places(&Ring::new(&pool(directives))), expected, "{directives}");
        }
    }

    #[test]
    fn random_distribution_picks_any_live_server() {
        let mut ring = Ring::new(&pool("  distribution: random\n"));
        assert!(places(&ring).starts_with("01230123"));
        ring.rebuild(&[false, true, false, true]);
        assert!(places(&ring).starts_with("13131313"));
    }

    #[test]
    fn only_the_keys_of_a_lost_server_move() {
        let mut ring = Ring::new(&pool(""));
        let before = places(&ring);
        ring.rebuild(&[true, true, false, true]);
        let after = places(&ring);
        // Some points of the others come and go, since their number follows from the weights.
        let moved = before.bytes().zip(after.bytes()).filter(|(was, is)| *was != b'2' && was != is);
        assert!(moved.count() < 8, "{before}\n{after}");
        assert!(!after.contains('2'));
        ring.rebuild(&[false; 4]);
        assert_eq!(ring.server_for(b"key", 0), None);
    }
}
