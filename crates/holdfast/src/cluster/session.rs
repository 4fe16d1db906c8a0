//! Connections to the nodes, and the picture that they give.

use super::arguments::Access;
use crate::connection::{Connection, text, wait_until};
use admin::{Address, Member, Picture};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::ToSocketAddrs;
use std::time::Duration;
use wire::value::Value;

/// How long a node may take to accept a connection, or to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The same for what waits for disks and replicas.
const LONG: Duration = Duration::from_secs(600);
/// So many commands are sent before their replies are read: a node need not keep many of them.
const AT_ONCE: usize = 500;

/// See the module's documentation.
pub(super) struct Session {
    access: Access,
    links: BTreeMap<Address, Connection>,
    /// What a node that we know by the operator's word calls itself.
    announced: BTreeMap<Address, Address>,
}

impl Session {
    pub(super) fn new(access: &Access) -> Self {
        Session { access: access.clone(), links: BTreeMap::new(), announced: BTreeMap::new() }
    }

    /// The connection to a node, made when it is first needed.
    pub(super) fn link(&mut self, node: &Address) -> Result<&mut Connection, String> {
        match self.links.entry(node.clone()) {
            Entry::Occupied(link) => Ok(link.into_mut()),
            Entry::Vacant(place) => {
                let (user, password) = (&self.access.user, &self.access.password);
                let link = connect(node, user.as_deref(), password.as_deref())?;
                Ok(place.insert(link))
            }
        }
    }

    /// A request of any bytes; an error reply is a value as well. `patience` replaces the usual
    /// bound.
    pub(super) fn call(
        &mut self,
        node: &Address,
        words: &[&[u8]],
        patience: Option<Duration>,
    ) -> Result<Value, String> {
        let link = self.link(node)?;
        let bound = patience.unwrap_or(TIMEOUT);
        let reply = link.set_timeout(bound).and_then(|()| link.call(words));
        reply.map_err(|error| {
            self.links.remove(node);
            format!("{}: {}", admin::text(node), plain(&error))
        })
    }

    /// A command whose reply is a text; an error reply is an error. A node that is still loading is
    /// waited for.
    pub(super) fn say(&mut self, node: &Address, words: &[&str]) -> Result<String, String> {
        let bytes: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
        // The reply to SETSLOT waits for the node's replicas, for up to cluster-node-timeout.
        let timeout = words.starts_with(&["CLUSTER", "SETSLOT"]).then_some(LONG);
        let mut reply = self.call(node, &bytes, timeout);
        wait_until(TIMEOUT, || {
            let loading = matches!(&reply, Ok(Value::Error(text)) if text.starts_with(b"LOADING"));
            if loading {
                reply = self.call(node, &bytes, timeout);
            }
            !loading
        });
        text(reply?).map_err(|error| refused(node, &error))
    }

    /// Commands behind one another, without waiting for each reply; `patience` bounds each.
    fn pipelined(
        &mut self,
        node: &Address,
        commands: &[Vec<String>],
        patience: Duration,
    ) -> Result<Vec<Value>, String> {
        let link = self.link(node)?;
        let mut replies = Vec::with_capacity(commands.len());
        let mut exchange = || {
            link.set_timeout(patience)?;
            for some in commands.chunks(AT_ONCE) {
                for words in some {
                    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
                    link.send(&words)?;
                }
                for _ in some {
                    replies.push(link.receive()?);
                }
            }
            Ok(())
        };
        let result =
            exchange().map_err(|error| format!("{}: {}", admin::text(node), plain(&error)));
        if result.is_err() {
            // What is still to come would be taken for the answers to others.
            self.links.remove(node);
        }
        result.map(|()| replies)
    }

    /// Commands whose replies are numbers.
    pub(super) fn numbers(
        &mut self,
        node: &Address,
        commands: &[Vec<String>],
    ) -> Result<Vec<u64>, String> {
        let number = |reply| {
            let reply = text(reply)?;
            reply.parse().map_err(|_| format!("not a number: {reply}"))
        };
        let replies = self.pipelined(node, commands, TIMEOUT)?.into_iter().map(number);
        replies.collect::<Result<_, _>>().map_err(|error| refused(node, &error))
    }

    /// Commands that must all succeed; all are sent, whatever becomes of the first.
    pub(super) fn all(&mut self, node: &Address, commands: &[Vec<String>]) -> Result<(), String> {
        let replies = self.pipelined(node, commands, LONG)?;
        let mut errors = replies.into_iter().filter_map(|reply| text(reply).err());
        errors.next().map_or(Ok(()), |error| Err(refused(node, &error)))
    }

    /// Commands as one transaction. That a slot has no owner is no failure of what takes it from
    /// one.
    pub(super) fn together(
        &mut self,
        node: &Address,
        commands: &[Vec<String>],
    ) -> Result<(), String> {
        self.say(node, &["MULTI"])?;
        let all = [commands, &[vec![String::from("EXEC")]]].concat();
        // What is refused before makes the whole fail.
        let replies = match self.pipelined(node, &all, LONG)?.pop() {
            Some(Value::Array(replies)) => replies,
            Some(other) => {
                return Err(refused(node, &text(other).unwrap_or_else(|error| error)));
            }
            None => Vec::new(),
        };
        let errors = replies.into_iter().filter_map(|reply| text(reply).err());
        match errors.into_iter().find(|error| !error.contains("already unassigned")) {
            Some(error) => Err(refused(node, &error)),
            None => Ok(()),
        }
    }

    /// What a node says about the cluster.
    pub(super) fn member(&mut self, node: &Address) -> Result<Member, String> {
        let lines = self.say(node, &["CLUSTER", "NODES"])?;
        Member::read(&lines, &node.0).map_err(|error| format!("{}: {error}", admin::text(node)))
    }

    /// What a node says that must be one of a cluster.
    pub(super) fn first(&mut self, node: &Address) -> Result<Member, String> {
        let mut answer = self.member(node);
        // A node that has just begun listens a moment before it knows itself.
        wait_until(TIMEOUT, || {
            let early = matches!(&answer, Err(error) if error.contains("CLUSTERDOWN"));
            if early {
                answer = self.member(node);
            }
            !early
        });
        let at = admin::text(node);
        answer.map_err(|error| match error.split_once('\n') {
            Some((_, why)) if why.contains("cluster support disabled") => {
                format!("[ERR] Node {at} is not configured as a cluster node.")
            }
            Some((_, why)) if why.starts_with("NO") => format!("[ERR] Node {at} {why}"),
            _ => error,
        })
    }

    /// Where other nodes reach one.
    pub(super) fn announced(&self, node: &Address) -> Address {
        self.announced.get(node).unwrap_or(node).clone()
    }

    /// The whole cluster, beginning at one node, which is shown under the name that the operator
    /// has for it. Who does not answer is not in it, but told of.
    pub(super) fn picture(&mut self, seed: &Address) -> Result<Picture, String> {
        let mut first = self.first(seed)?;
        self.announced.insert(seed.clone(), first.node.address());
        (first.node.host, first.node.port) = seed.clone();
        let mut picture = Picture::default();
        let mut known = vec![first.node.id.clone()];
        let others = first.others.clone();
        picture.members.push(first);
        for other in others {
            if known.contains(&other.id) || other.is("handshake") {
                continue;
            }
            known.push(other.id.clone());
            match self.member(&other.address()) {
                Ok(member) if !other.is("noaddr") => picture.members.push(member),
                _ => picture.silent.push(other),
            }
        }
        Ok(picture)
    }

    /// As [`Session::picture`], once the nodes agree or `patience` is over.
    pub(super) fn settled(
        &mut self,
        seed: &Address,
        patience: Duration,
    ) -> Result<Picture, String> {
        let mut picture = self.picture(seed);
        wait_until(patience, || match &picture {
            Ok(found) if !found.agrees() => {
                picture = self.picture(seed);
                false
            }
            _ => true,
        });
        picture
    }

    /// How many keys a node has in each of these slots.
    pub(super) fn counts(&mut self, node: &Address, slots: &[u16]) -> Result<Vec<u64>, String> {
        let command = |slot: &u16| {
            ["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()].map(String::from).to_vec()
        };
        self.numbers(node, &slots.iter().map(command).collect::<Vec<_>>())
    }
}

/// What a node says to a command that it does not do.
pub(super) fn refused(node: &Address, error: &str) -> String {
    format!("Node {} replied with error:\n{error}", admin::text(node))
}

/// A connection, as whom the words say.
pub(super) fn connect(
    node: &Address,
    user: Option<&[u8]>,
    password: Option<&[u8]>,
) -> Result<Connection, String> {
    let mut link = Connection::open((&node.0, node.1), TIMEOUT).map_err(|error| {
        let why = plain(&error);
        let why = why.strip_prefix("failed to lookup address information: ").unwrap_or(&why);
        format!("Could not connect to Redis at {}: {why}", admin::text(node))
    })?;
    log_in(&mut link, user, password).map_err(|error| refused(node, &error))?;
    Ok(link)
}

/// Says AUTH, if there is a password.
pub(super) fn log_in(
    link: &mut Connection,
    user: Option<&[u8]>,
    password: Option<&[u8]>,
) -> Result<(), String> {
    if let Some(password) = password {
        let mut words = vec![&b"AUTH"[..]];
        words.extend(user);
        words.push(password);
        link.call(&words).map_err(|error| plain(&error)).and_then(text)?;
    }
    Ok(())
}

/// The address that CLUSTER MEET wants: numbers, not a name.
pub(super) fn resolved(node: &Address) -> Result<String, String> {
    let mut found =
        (node.0.as_str(), node.1).to_socket_addrs().map_err(|error| error.to_string())?;
    let address = found.next().map(|address| address.ip().to_string());
    address.ok_or_else(|| format!("Invalid IP address or hostname specified: {}", node.0))
}

/// An error without the number that the system has for it.
pub(super) fn plain(error: &std::io::Error) -> String {
    let text = error.to_string();
    match error.kind() {
        std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut => {
            String::from("no answer in time")
        }
        _ => text.split(" (os error").next().unwrap_or_default().to_string(),
    }
}
