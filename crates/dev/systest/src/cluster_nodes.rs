//! Parses CLUSTER NODES.

use anyhow::{Context, Result, ensure};

/// One line of CLUSTER NODES.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Node {
    pub(crate) id: String,
    /// Host and port, without what follows the `@`.
    pub(crate) address: String,
    pub(crate) port: u16,
    pub(crate) bus_port: u16,
    pub(crate) flags: String,
    /// The ID of its primary, or `-`.
    pub(crate) primary: String,
    /// When the pending ping was sent and the last pong received, in Unix milliseconds, or 0.
    pub(crate) ping_sent: u128,
    pub(crate) pong_received: u128,
    pub(crate) epoch: u64,
    pub(crate) link: String,
    /// Slot ranges, and importing or migrating slots.
    pub(crate) slots: Vec<String>,
}

impl Node {
    fn read(line: &str) -> Result<Self> {
        let words: Vec<&str> = line.split(' ').collect();
        ensure!(words.len() >= 8, "{} fields: {line}", words.len());
        let (address, bus) = words[1].split_once('@').context("no bus port")?;
        let (_, port) = address.rsplit_once(':').context("no port")?;
        Ok(Node {
            id: words[0].to_string(),
            address: address.to_string(),
            port: port.parse()?,
            bus_port: bus.split(',').next().unwrap_or_default().parse()?,
            flags: words[2].to_string(),
            primary: words[3].to_string(),
            ping_sent: words[4].parse()?,
            pong_received: words[5].parse()?,
            epoch: words[6].parse()?,
            link: words[7].to_string(),
            slots: words[8..].iter().map(ToString::to_string).collect(),
        })
    }

    /// Whether it has a flag: `fail?` is none of `fail`.
    pub(crate) fn is(&self, flag: &str) -> bool {
        self.flags.split(',').any(|one| one == flag)
    }

    /// Whether it has this slot. A migrating slot still belongs to the source.
    pub(crate) fn has(&self, slot: usize) -> bool {
        self.slots.iter().filter(|word| !word.starts_with('[')).any(|word| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            (first.parse().unwrap_or(0)..=last.parse().unwrap_or(0)).contains(&slot)
        })
    }

    /// How many slots it has.
    pub(crate) fn size(&self) -> usize {
        (0..wire::slot::SLOTS).filter(|slot| self.has(*slot)).count()
    }
}

/// The lines of CLUSTER NODES; none of a node that does not answer while it loads.
pub(crate) fn read(text: &str) -> Result<Vec<Node>> {
    if text.trim_start_matches('-').starts_with("LOADING ") {
        return Ok(Vec::new());
    }
    text.lines().map(Node::read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_nodes_line_is_parsed() {
        let line = "07c3 127.0.0.1:30004@31004,host slave,fail? e7d1 0 1426238317239 4 connected";
        let node = Node::read(line).unwrap();
        assert_eq!((node.port, node.primary.as_str(), node.epoch), (30004, "e7d1", 4));
        assert!(node.is("slave") && node.is("fail?") && !node.is("fail"));
        assert!(Node::read("07c3 127.0.0.1:30004@31004 slave e7d1 0 0 4").is_err());
    }

    #[test]
    fn slots_are_counted() {
        let line = "a :1@2 master - 0 0 1 connected 0-9 11 [12->-b] [13-<-c]";
        let node = Node::read(line).unwrap();
        assert_eq!(node.size(), 11);
        assert!(node.has(9) && node.has(11) && !node.has(10) && !node.has(13));
    }
}
