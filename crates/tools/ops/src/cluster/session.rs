//! Connections to the cluster's nodes, and loading of the topology.

use crate::cluster::error::{Error, Result};
use client::info::Info;
use client::reply::{info_field, text};
use client::{
    Code, Connection, Connector, Credentials, Endpoint, ErrorReply, Identity, Pinned, TlsConnector,
    retry, wait_until,
};
use planner::{Address, Member, Topology};
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::time::Duration;
use wire::value::Value;

/// How long a node may take to accept a connection, or to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for commands that wait for disks or replicas.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// The pipeline depth, which bounds the replies that a node has to buffer.
const PIPELINE_DEPTH: usize = 500;

/// One cached connection per node and database.
pub(super) struct Session {
    connector: Connector,
    links: BTreeMap<(Address, u32), Connection>,
    /// The database in which requests run.
    pub(super) database: u32,
    /// The announced address of each seed node, by the address that the operator gave.
    announced: BTreeMap<Address, Address>,
    /// The node that was first read at each address. No later connection may reach another.
    pinned: BTreeMap<Address, Pinned>,
}

impl Session {
    pub(super) fn new(given: &Connector) -> Self {
        let connector = connector(given.credentials.clone(), given.tls.clone());
        Session {
            connector,
            links: BTreeMap::new(),
            database: 0,
            announced: BTreeMap::new(),
            pinned: BTreeMap::new(),
        }
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// Expects this server at its address, unless another one was found there first.
    pub(super) fn pin(&mut self, server: Pinned) {
        self.pinned.entry(server.address.clone()).or_insert(server);
    }

    /// The address, pinned to the node that [`Session::member`] has found there.
    pub(super) fn endpoint(&self, node: &Address) -> Endpoint {
        self.pinned.get(node).cloned().map_or_else(|| node.into(), Endpoint::from)
    }

    /// A new connection to a node, which the session does not keep.
    pub(super) fn connect(&self, node: &Address) -> Result<Connection> {
        Ok(self.connector.connect(self.endpoint(node))?)
    }

    /// Runs `exchange` on the connection to a node, with this timeout for each reply.
    fn exchange<T>(
        &mut self,
        node: &Address,
        timeout: Duration,
        exchange: impl FnOnce(&mut Connection) -> std::io::Result<T>,
    ) -> Result<T> {
        let key = (node.clone(), self.database);
        let mut link = match self.links.remove(&key) {
            Some(link) => link,
            None => {
                let mut link = self.connect(node)?;
                if self.database != 0 {
                    link.query(&["SELECT", &self.database.to_string()])?;
                }
                link
            }
        };
        let result = link.set_timeout(timeout).and_then(|()| exchange(&mut link));
        // After an error the connection is dropped: a late reply would be taken for the next one.
        let reply = result.map_err(|error| link.broken(error))?;
        self.links.insert(key, link);
        Ok(reply)
    }

    /// Sends a request and returns its reply, which may be an error reply.
    pub(super) fn call(
        &mut self,
        node: &Address,
        words: &[&[u8]],
        timeout: Option<Duration>,
    ) -> Result<Value> {
        self.exchange(node, timeout.unwrap_or(TIMEOUT), |link| link.call(words))
    }

    /// As [`Session::call`], for a reply that may have any size.
    pub(super) fn call_for_data(
        &mut self,
        node: &Address,
        words: &[&[u8]],
        timeout: Option<Duration>,
    ) -> Result<Value> {
        self.exchange(node, timeout.unwrap_or(TIMEOUT), |link| {
            link.allow_large_replies();
            link.call(words)
        })
    }

    /// Sends a command and returns its reply as text. Fails on an error reply, but retries LOADING.
    pub(super) fn query_text(&mut self, node: &Address, words: &[&str]) -> Result<String> {
        let bytes: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        // The reply to SETSLOT waits for the node's replicas, for up to cluster-node-timeout.
        let timeout = words.starts_with(&["CLUSTER", "SETSLOT"]).then_some(LONG_TIMEOUT);
        let attempt = || text_of(node, &self.call(node, &bytes, timeout)?);
        retry(TIMEOUT, attempt, |error| error.is(Code::Loading))
    }

    /// A section of INFO, or `None` if the server has no INFO or the user may not send it.
    pub(super) fn optional_info(&mut self, node: &Address, section: &str) -> Result<Option<Info>> {
        match self.query_text(node, &["INFO", section]) {
            Err(error) if error.is(Code::NoPerm) || error.is(Code::UnknownCommand) => Ok(None),
            text => Ok(Some(Info(text?))),
        }
    }

    /// Whether a node reports `cluster_state:ok`.
    pub(super) fn is_serving(&mut self, node: &Address) -> Result<bool> {
        Ok(info_field(&self.query_text(node, &["CLUSTER", "INFO"])?, "cluster_state") == Some("ok"))
    }

    /// Pipelines commands. `timeout` applies to each reply.
    fn pipelined(
        &mut self,
        node: &Address,
        commands: &[Vec<String>],
        timeout: Duration,
    ) -> Result<Vec<Value>> {
        self.exchange(node, timeout, |link| {
            let mut replies = Vec::with_capacity(commands.len());
            for some in commands.chunks(PIPELINE_DEPTH) {
                for words in some {
                    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
                    link.send(&words)?;
                }
                for _ in some {
                    replies.push(link.receive()?);
                }
            }
            Ok(replies)
        })
    }

    /// Commands whose replies are numbers.
    pub(super) fn numbers(&mut self, node: &Address, commands: &[Vec<String>]) -> Result<Vec<u64>> {
        let number =
            |reply: &Value| text_of(node, reply)?.parse().map_err(|_| refused(node, reply));
        self.pipelined(node, commands, TIMEOUT)?.iter().map(number).collect()
    }

    /// Pipelines commands that must all succeed. All are sent even if one fails.
    pub(super) fn all(&mut self, node: &Address, commands: &[Vec<String>]) -> Result<()> {
        let replies = self.pipelined(node, commands, LONG_TIMEOUT)?;
        replies.iter().try_for_each(|reply| text_of(node, reply).map(drop))
    }

    /// Runs commands in one transaction. "Already unassigned" errors are ignored.
    pub(super) fn transaction(&mut self, node: &Address, commands: &[Vec<String>]) -> Result<()> {
        self.query_text(node, &["MULTI"])?;
        let all = [commands, &[vec![String::from("EXEC")]]].concat();
        // A command rejected while queueing makes EXEC fail.
        let replies = match self.pipelined(node, &all, LONG_TIMEOUT)?.pop() {
            Some(Value::Array(replies)) => replies,
            Some(other) => return Err(refused(node, &other)),
            None => unreachable!("the pipeline ends with EXEC"),
        };
        let mut errors = replies.iter().filter_map(|reply| text_of(node, reply).err());
        errors.find(|error| !error.is(Code::SlotUnassigned)).map_or(Ok(()), Err)
    }

    /// Reads a node's view of the cluster from CLUSTER NODES.
    pub(super) fn member(&mut self, node: &Address) -> Result<Member> {
        let lines = self.query_text(node, &["CLUSTER", "NODES"])?;
        let member = Member::read(&lines, &node.0)
            .map_err(|why| format!("{}: {why}", planner::text(node)))?;
        let socket = self.links[&(node.clone(), self.database)].peer_address()?;
        let identity = Identity::ClusterNode(member.node.id.clone());
        self.pin(Pinned { address: node.clone(), socket, identity });
        Ok(member)
    }

    /// Like `member`, for a node named by the operator: reports clearly if it is not a cluster
    /// node.
    pub(super) fn seed_member(&mut self, node: &Address) -> Result<Member> {
        // A starting node listens briefly before it has loaded its cluster configuration.
        let answer = retry(TIMEOUT, || self.member(node), |error| error.is(Code::ClusterDown));
        let at = planner::text(node);
        answer.map_err(|error| match error {
            _ if error.is(Code::ClusterDisabled) => {
                Error::Finding(format!("[ERR] Node {at} is not configured as a cluster node."))
            }
            Error::Request(error) if error.is(Code::NoAuth) || error.is(Code::NoPerm) => {
                Error::Finding(format!("[ERR] Node {at} {}", error.cause()))
            }
            _ => error,
        })
    }

    /// The address at which other nodes reach a node.
    pub(super) fn announced(&self, node: &Address) -> Address {
        self.announced.get(node).unwrap_or(node).clone()
    }

    /// Loads the topology, starting at `seed`, which keeps the address that the operator gave.
    /// Nodes that do not answer are listed separately.
    pub(super) fn topology(&mut self, seed: &Address) -> Result<Topology> {
        let mut first = self.seed_member(seed)?;
        self.announced.insert(seed.clone(), first.node.address());
        (first.node.host, first.node.port) = seed.clone();
        let mut picture = Topology::default();
        let mut known = vec![first.node.id.clone()];
        let others = first.others.clone();
        picture.members.push(first);
        for other in others {
            if known.contains(&other.id) || other.is("handshake") {
                continue;
            }
            known.push(other.id.clone());
            match self.member(&other.address()) {
                // Another node may have taken its address.
                Ok(member) if member.node.id == other.id && !other.is("noaddr") => {
                    picture.members.push(member)
                }
                _ => picture.unreachable_nodes.push(other),
            }
        }
        Ok(picture)
    }

    /// As [`Session::topology`], once the nodes agree or `timeout` is over.
    pub(super) fn settled_topology(
        &mut self,
        seed: &Address,
        timeout: Duration,
    ) -> Result<Topology> {
        let mut topology = self.topology(seed);
        wait_until(timeout, || match &topology {
            Ok(found) if !found.agrees() => {
                topology = self.topology(seed);
                false
            }
            _ => true,
        });
        topology
    }

    /// Database 0, and the others in which a node has keys.
    pub(super) fn databases(&mut self, node: &Address) -> Result<Vec<u32>> {
        let info = Info(self.query_text(node, &["INFO", "keyspace"])?);
        Ok([0]
            .into_iter()
            .chain(info.databases().map(|database| database.index).filter(|index| *index > 0))
            .collect())
    }

    /// Fails unless `to` has every database in which `from` has keys.
    pub(super) fn check_databases(&mut self, from: &Address, to: &Address) -> Result<()> {
        let highest = self.databases(from)?.into_iter().max().filter(|index| *index > 0);
        let Some(highest) = highest else { return Ok(()) };
        self.database = highest;
        let result = self.query_text(to, &["PING"]);
        self.database = 0;
        result.map(drop).map_err(|error| {
            error.followed_by(format!(
                "\n[ERR] The source has keys in database {highest}. The target needs \
                 'cluster-databases {}' or more.",
                highest + 1
            ))
        })
    }

    /// How many keys a node has in all databases.
    pub(super) fn keys(&mut self, node: &Address) -> Result<u64> {
        Ok(self.sums(node, &[vec!["DBSIZE".into()]])?[0])
    }

    /// Runs commands in each database, and adds their replies.
    fn sums(&mut self, node: &Address, commands: &[Vec<String>]) -> Result<Vec<u64>> {
        let mut sums = vec![0; commands.len()];
        for database in self.databases(node)? {
            self.database = database;
            let numbers = self.numbers(node, commands);
            self.database = 0;
            sums.iter_mut().zip(numbers?).for_each(|(sum, number)| *sum += number);
        }
        Ok(sums)
    }

    /// How many keys a node has in each of these slots.
    pub(super) fn counts(&mut self, node: &Address, slots: &[u16]) -> Result<Vec<u64>> {
        let command = |slot: &u16| {
            ["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()].map(String::from).to_vec()
        };
        self.sums(node, &slots.iter().map(command).collect::<Vec<_>>())
    }
}

/// Like redis-cli, the cluster manager refuses to send a password to a node that has none.
pub(super) fn connector(credentials: Option<Credentials>, tls: Option<TlsConnector>) -> Connector {
    Connector { credentials, allow_passwordless: false, timeout: TIMEOUT, tls }
}

/// The error for a reply that is an error reply, or has the wrong form.
pub(super) fn refused(node: &Address, reply: &Value) -> Error {
    Error::Request(match ErrorReply::of(reply) {
        Some(error) => client::Error::Reply(node.into(), error),
        None => client::Error::Unexpected(node.into(), format!("{reply:?}")),
    })
}

fn text_of(node: &Address, reply: &Value) -> Result<String> {
    text(reply).ok_or_else(|| refused(node, reply))
}

/// Resolves a host to an IP address, which CLUSTER MEET requires.
pub(super) fn resolved(node: &Address) -> Result<String, String> {
    let mut found =
        (node.0.as_str(), node.1).to_socket_addrs().map_err(|error| error.to_string())?;
    let address = found.next().map(|address| address.ip().to_string());
    address.ok_or_else(|| format!("Invalid IP address or hostname specified: {}", node.0))
}
