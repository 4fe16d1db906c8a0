//! A cluster client: keeps a slot map, follows MOVED and ASK, and tries other nodes after errors.

use crate::{Address, Code, Connection, Connector, Error, Redirect, Result};
use planner::Node;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use wire::slot::{SLOTS, slot};
use wire::value::Value;

/// The pause after TRYAGAIN.
const PAUSE: Duration = Duration::from_millis(5);
/// How often one request may be redirected.
const MAX_REDIRECTS: usize = 16;

/// The nodes that a node reports in CLUSTER NODES.
pub fn cluster_nodes(connection: &mut Connection) -> Result<Vec<Node>> {
    let lines = connection.query_text(&["CLUSTER", "NODES"])?;
    let endpoint = connection.endpoint();
    let node = |line| {
        let node = Node::read(line, endpoint.host());
        node.ok_or_else(|| Error::Unexpected(endpoint.clone(), format!("not a node line: {line}")))
    };
    lines.lines().map(node).collect()
}

/// A blocking client that routes each request to the owner of its key's slot.
pub struct ClusterClient {
    connector: Connector,
    /// The nodes to ask for the slot map.
    seeds: Vec<Address>,
    /// The owner of each slot; empty while the slot map has to be read.
    owners: Vec<Option<Rc<Address>>>,
    connections: BTreeMap<Address, Connection>,
}

impl ClusterClient {
    /// A client that connects at its first request.
    pub fn new(seeds: Vec<Address>, connector: Connector) -> Self {
        ClusterClient { connector, seeds, owners: Vec::new(), connections: BTreeMap::new() }
    }

    /// Sends a request to the owner of `key`'s slot.
    pub fn query(&mut self, key: &[u8], words: &[&[u8]]) -> Result<Value> {
        if self.owners.is_empty() {
            self.refresh()?;
        }
        let result = self.route(slot(key), words);
        let is_stale =
            |error: &Error| !matches!(error, Error::Reply(..)) || error.is(Code::ClusterDown);
        if result.as_ref().is_err_and(is_stale) {
            self.owners.clear();
        }
        result
    }

    fn route(&mut self, slot: u16, words: &[&[u8]]) -> Result<Value> {
        let mut address = self.owners[usize::from(slot)].clone().ok_or(Error::SlotNotServed)?;
        let mut asking = false;
        for _ in 0..MAX_REDIRECTS {
            let result = self.send(&address, words, asking);
            let Err(Error::Reply(_, reply)) = &result else { return result };
            match reply.redirect(&address.0) {
                Some(Redirect { to, asking: true, .. }) => (address, asking) = (Rc::new(to), true),
                Some(Redirect { to, .. }) => (address, asking) = (self.moved(slot, to), false),
                None if reply.code() == Code::TryAgain => std::thread::sleep(PAUSE),
                None => return result,
            }
        }
        Err(Error::TooManyRedirects)
    }

    fn send(&mut self, address: &Address, words: &[&[u8]], asking: bool) -> Result<Value> {
        let connection = match self.connections.entry(address.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.connector.connect(address)?),
        };
        let asked = if asking { connection.request(&["ASKING"]).map(drop) } else { Ok(()) };
        let result = asked.and_then(|()| connection.query(words));
        if matches!(result, Err(Error::Io(..))) {
            self.connections.remove(address);
        }
        result
    }

    /// Takes a slot's new owner. After a failover other slots have moved too, so the whole map is
    /// read from it.
    fn moved(&mut self, slot: u16, to: Address) -> Rc<Address> {
        // If the node is unreachable, the request reports that.
        let _ = self.refresh_from(&to);
        let to = Rc::new(to);
        self.owners[usize::from(slot)] = Some(Rc::clone(&to));
        to
    }

    /// Reads the slot map from the first node that has one.
    pub fn refresh(&mut self) -> Result<()> {
        let known: Vec<Address> = self.connections.keys().chain(&self.seeds).cloned().collect();
        let mut last = Error::NoAddress;
        for address in known {
            match self.refresh_from(&address) {
                Ok(()) => return Ok(()),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    fn refresh_from(&mut self, address: &Address) -> Result<()> {
        let nodes = match cluster_nodes(&mut self.connector.connect(address)?) {
            // A proxy or a server outside a cluster has all keys.
            Err(error) if error.is(Code::NotThroughProxy) || error.is(Code::ClusterDisabled) => {
                self.owners = vec![Some(Rc::new(address.clone())); SLOTS];
                return Ok(());
            }
            nodes => nodes?,
        };
        if nodes.iter().all(|node| node.slots.is_empty()) {
            // It may have been removed from the cluster.
            return Err(Error::NoSlots(address.into()));
        }
        self.seeds.extend(nodes.iter().map(Node::address));
        self.seeds.sort();
        self.seeds.dedup();
        self.owners = vec![None; SLOTS];
        for node in nodes {
            let address = Rc::new(node.address());
            for slot in node.slots.iter() {
                self.owners[usize::from(slot)] = Some(Rc::clone(&address));
            }
        }
        // A node without slots may restart unnoticed, and become an owner again.
        let owners: BTreeSet<&Address> = self.owners.iter().flatten().map(Rc::as_ref).collect();
        self.connections.retain(|address, _| owners.contains(address));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reply::text;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::{Arc, Mutex};
    use wire::value::decode;

    /// A node that answers as it is told, and remembers what it was asked.
    #[derive(Clone)]
    struct Fake {
        port: u16,
        answers: Arc<Mutex<BTreeMap<String, String>>>,
        asked: Arc<Mutex<Vec<String>>>,
    }

    impl Fake {
        fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let port = listener.local_addr().unwrap().port();
            let fake = Fake { port, answers: Arc::default(), asked: Arc::default() };
            let node = fake.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let node = node.clone();
                    std::thread::spawn(move || node.serve(stream));
                }
            });
            fake
        }

        fn serve(&self, mut stream: TcpStream) {
            let (mut input, mut buffer) = (Vec::new(), [0; 1024]);
            while let Ok(n @ 1..) = stream.read(&mut buffer) {
                input.extend_from_slice(&buffer[..n]);
                while let Ok(Some((Value::Array(words), used))) = decode(&input) {
                    input.drain(..used);
                    let words = words.into_iter().map(|word| text(&word).unwrap());
                    let line = words.collect::<Vec<_>>().join(" ");
                    self.asked.lock().unwrap().push(line.clone());
                    let answer = self.answers.lock().unwrap().get(&line).cloned();
                    let answer = answer.unwrap_or_else(|| format!("-ERR {line}"));
                    stream.write_all(format!("{answer}\r\n").as_bytes()).unwrap();
                }
            }
        }

        fn answer(&self, line: &str, answer: impl Into<String>) {
            self.answers.lock().unwrap().insert(line.into(), answer.into());
        }

        /// It says that this node has all slots.
        fn shows(&self, owner: u16) {
            let id = "a".repeat(40);
            let line = format!("{id} 127.0.0.1:{owner}@1 master - 0 0 1 connected 0-16383\n");
            self.answer("CLUSTER NODES", format!("${}\r\n{line}", line.len()));
        }

        /// What it was asked since the last time.
        fn asked(&self) -> Vec<String> {
            std::mem::take(&mut self.asked.lock().unwrap())
        }
    }

    fn get(client: &mut ClusterClient) -> Result<Value, String> {
        client.query(b"key", &[b"GET", b"key"]).map_err(|error| error.cause())
    }

    fn client(seeds: &[u16]) -> ClusterClient {
        let seeds = seeds.iter().map(|port| (String::from("127.0.0.1"), *port));
        ClusterClient::new(seeds.collect(), Connector::new(None, Duration::from_secs(60)))
    }

    /// A node that has all slots, and another.
    fn two() -> [Fake; 2] {
        let both = [Fake::start(), Fake::start()];
        both[0].shows(both[0].port);
        both[1].answer("ASKING", "+OK");
        both[1].answer("GET key", "+there");
        both
    }

    #[test]
    fn an_ask_redirect_is_not_cached() {
        let [owner, other] = two();
        owner.answer("GET key", format!("-ASK 12539 127.0.0.1:{}", other.port));
        let mut client = client(&[owner.port]);
        for asked in [&["CLUSTER NODES", "GET key"][..], &["GET key"]] {
            assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
            assert_eq!(owner.asked(), asked);
            assert_eq!(other.asked(), ["ASKING", "GET key"]);
        }
    }

    #[test]
    fn a_new_owner_is_remembered() {
        let [owner, other] = two();
        owner.answer("GET key", format!("-MOVED 12539 127.0.0.1:{}", other.port));
        other.answer("GET foo", "+foo");
        other.shows(other.port);
        let mut client = client(&[owner.port]);
        assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
        assert_eq!(owner.asked(), ["CLUSTER NODES", "GET key"]);
        assert_eq!(other.asked(), ["CLUSTER NODES", "GET key"]);
        assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
        assert_eq!(
            client.query(b"foo", &[b"GET", b"foo"]).unwrap(),
            Value::Simple(b"foo".to_vec())
        );
        assert_eq!(other.asked(), ["GET key", "GET foo"]);
        assert!(owner.asked().is_empty());
    }

    #[test]
    fn the_connection_to_a_node_without_slots_is_closed() {
        let [owner, other] = two();
        owner.answer("GET key", "+here");
        other.shows(other.port);
        let mut client = client(&[owner.port]);
        assert_eq!(get(&mut client), Ok(Value::Simple(b"here".to_vec())));
        owner.answer("GET key", format!("-MOVED 12539 127.0.0.1:{}", other.port));
        assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
        let left: Vec<u16> = client.connections.keys().map(|(_, port)| *port).collect();
        assert_eq!(left, [other.port]);
    }

    #[test]
    fn a_cluster_that_is_down_is_looked_at_again() {
        let [owner, other] = two();
        let down = "CLUSTERDOWN The cluster is down";
        owner.answer("GET key", format!("-{down}"));
        let mut client = client(&[owner.port]);
        for _ in 0..2 {
            assert_eq!(get(&mut client), Err(down.into()));
            assert_eq!(owner.asked(), ["CLUSTER NODES", "GET key"]);
        }
        owner.shows(other.port);
        assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
    }

    #[test]
    fn another_node_is_asked_when_one_is_dead() {
        let [alive, other] = two();
        // No test listens on a privileged port.
        let dead = 1;
        alive.shows(dead);
        let mut client = client(&[dead, alive.port]);
        assert!(get(&mut client).unwrap_err().contains("refused"));
        alive.shows(other.port);
        assert_eq!(get(&mut client), Ok(Value::Simple(b"there".to_vec())));
        assert_eq!(alive.asked(), ["CLUSTER NODES", "CLUSTER NODES"]);
    }
}
