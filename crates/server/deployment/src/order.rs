//! What the manager asks of a server: the arguments of DEPLOYMENT ORDER after the clock.

use crate::libraries::LibraryUpdate;
use crate::settings::{escape, unescape};
use lossless::{Address, DeploymentId};
use machine::Span;

/// A server rejects an order that is based on an older report than this. A manager that was
/// partitioned or suspended therefore cannot act on what it knew before.
pub const ORDER_LIFETIME: Span = Span::secs(3);

/// One change to one server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Order {
    /// Become a member.
    Join {
        /// The deployment.
        deployment: DeploymentId,
        /// Found its first shard, too.
        is_founder: bool,
        /// See [`crate::report::Cluster::balanced_for`].
        balanced_for: u16,
        /// The witnesses for a new shard.
        witnesses: Vec<Address>,
    },
    /// Use these witnesses.
    Witnesses(Vec<Address>),
    /// Become a replica of this node. The server must be a spare.
    Replicate(String, Address),
    /// Leave the shard, and become an empty spare. A server first saves its data to a file, unless
    /// its primary has the same.
    Release,
    /// In a replica set, make the replica at this address the primary.
    Failover(Address),
    /// Replace the in-sync set, all of whose copies are lost.
    Takeover,
    /// The slots are balanced for this number of shards.
    Balanced(u16),
    /// Set `deployment-shards` and `deployment-replicas`. Only `holdfast scale` sends this, to a
    /// server whose CONFIG is renamed.
    Declare(u16, u16),
    /// The servers beyond the declared numbers are about to be stopped, so none of them should be a
    /// witness. Only `holdfast scale` sends this. It holds until the numbers change.
    ExpectRemoval,
    /// Run this subcommand of CLUSTER.
    Cluster(Vec<String>),
    /// Change function libraries. Any primary of a cluster may send this.
    Libraries(Box<LibraryUpdate>),
    /// Send all function libraries to the other shards.
    ShareLibraries,
    /// Have exactly the search indexes and aliases that these encoded commands define.
    Indexes(Vec<Vec<u8>>),
}

impl Order {
    /// The subcommands that [`Order::Cluster`] may have.
    const SUBCOMMANDS: [&str; 4] = ["ADDSLOTSRANGE", "FAILOVER", "FORGET", "MIGRATESLOTS"];

    pub(crate) fn cluster(line: &str) -> Self {
        Order::Cluster(line.split(' ').map(String::from).collect())
    }

    pub(crate) fn words(&self) -> Vec<String> {
        let list =
            |all: &[Address]| all.iter().map(|address| format!(" {address}")).collect::<String>();
        let line = match self {
            Order::Join { deployment, is_founder, balanced_for, witnesses } => {
                let name = if *is_founder { "FOUND" } else { "JOIN" };
                format!("{name} {deployment} {balanced_for}{}", list(witnesses))
            }
            Order::Witnesses(witnesses) => format!("WITNESSES{}", list(witnesses)),
            Order::Replicate(node, address) => format!("REPLICATE {node} {address}"),
            Order::Release => "RELEASE".into(),
            Order::Failover(address) => format!("FAILOVER {address}"),
            Order::Takeover => "TAKEOVER".into(),
            Order::ShareLibraries => "SHARE-LIBRARIES".into(),
            Order::Balanced(shards) => format!("BALANCED {shards}"),
            Order::Declare(shards, replicas) => format!("DECLARE {shards} {replicas}"),
            Order::ExpectRemoval => "EXPECT-REMOVAL".into(),
            Order::Cluster(words) => format!("CLUSTER {}", words.join(" ")),
            Order::Indexes(commands) => {
                let commands = commands.iter().map(|command| escape(command));
                return ["INDEXES".into()].into_iter().chain(commands).collect();
            }
            Order::Libraries(update) => format!("LIBRARIES {}", update.words().join(" ")),
        };
        line.split(' ').map(String::from).collect()
    }

    /// Parses the arguments.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let words: Vec<&str> =
            words.iter().map(|word| str::from_utf8(word).ok()).collect::<Option<_>>()?;
        let witnesses = |words: &[&str]| {
            lossless::parse_witnesses(&words.join(" ")).ok().filter(|all| !all.is_empty())
        };
        Some(match &words[..] {
            [name @ ("FOUND" | "JOIN"), deployment, shards, rest @ ..] => Order::Join {
                deployment: DeploymentId::parse(deployment)?,
                is_founder: *name == "FOUND",
                balanced_for: shards.parse().ok()?,
                witnesses: witnesses(rest)?,
            },
            ["WITNESSES", rest @ ..] => Order::Witnesses(witnesses(rest)?),
            ["REPLICATE", node, address] => {
                Order::Replicate((*node).into(), Address::parse(address)?)
            }
            ["RELEASE"] => Order::Release,
            ["FAILOVER", address] => Order::Failover(Address::parse(address)?),
            ["TAKEOVER"] => Order::Takeover,
            ["SHARE-LIBRARIES"] => Order::ShareLibraries,
            ["BALANCED", shards] => Order::Balanced(shards.parse().ok()?),
            ["DECLARE", shards, replicas] => {
                Order::Declare(shards.parse().ok()?, replicas.parse().ok()?)
            }
            ["EXPECT-REMOVAL"] => Order::ExpectRemoval,
            ["CLUSTER", name, ..] if Order::SUBCOMMANDS.contains(name) => {
                Order::Cluster(words[1..].iter().copied().map(String::from).collect())
            }
            ["LIBRARIES", rest @ ..] => Order::Libraries(Box::new(LibraryUpdate::parse(rest)?)),
            ["INDEXES", commands @ ..] => {
                Order::Indexes(commands.iter().map(|word| unescape(word)).collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Order> {
        Order::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    #[test]
    fn an_order_survives_its_text_form() {
        for line in [
            "FOUND 00000000000000aa 0 a:1 b:1 c:1",
            "JOIN 00000000000000aa 3 a:1 b:1 c:1",
            "WITNESSES a:1 b:1 [::1]:1",
            "REPLICATE ab12 a:1",
            "RELEASE",
            "FAILOVER a:1",
            "TAKEOVER",
            "SHARE-LIBRARIES",
            "INDEXES",
            "INDEXES a%20b c",
            "BALANCED 4",
            "DECLARE 3 1",
            "EXPECT-REMOVAL",
            "CLUSTER FORGET ab12",
        ] {
            assert_eq!(parse(line).unwrap().words().join(" "), line);
        }
        for line in ["WITNESSES", "WITNESSES a:1 b:1", "CLUSTER RESET", "RELEASE now"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
