//! What a server remembers of its Sentinel deployment, so that it recognises that at any address.

use super::Recovery;
use crate::isolation::Electorate;
use replication::Target;
use std::fmt;
use std::num::NonZeroU64;

/// The most Sentinels that are remembered.
const MAX_SENTINELS: usize = 7;

/// Identifies the servers that one set of Sentinels monitors under one name.
pub(crate) type GroupId = NonZeroU64;

/// Parses the hexadecimal form.
pub(crate) fn parse_group_id(text: &[u8]) -> Option<GroupId> {
    NonZeroU64::new(u64::from_str_radix(str::from_utf8(text).ok()?, 16).ok()?)
}

/// These lines of the restart record.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Group {
    id: Option<GroupId>,
    /// The ID before the last REPLICAOF, which this server's replicas and Sentinels may still have.
    previous: Option<GroupId>,
    watch: Option<Watch>,
    electorate: Option<Electorate>,
}

/// The Sentinels whose hello messages this process has received.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Watch {
    /// Their name for the primary, its highest config epoch, and its address in that.
    pub(crate) name: String,
    pub(crate) epoch: u64,
    pub(crate) primary: Target,
    /// The process's run ID.
    pub(crate) run_id: String,
    /// The ID and address of each.
    pub(crate) sentinels: Vec<(String, Target)>,
}

impl Group {
    pub(crate) fn id(&self) -> Option<GroupId> {
        self.id
    }

    /// Whether a peer with this ID is one of the group, as far as this server can tell.
    pub(crate) fn admits(&self, id: GroupId) -> bool {
        self.id.is_none_or(|own| own == id) || self.previous == Some(id)
    }

    pub(crate) fn set_id(&mut self, id: Option<GroupId>) {
        if self.id != id {
            self.previous = std::mem::replace(&mut self.id, id);
        }
    }

    pub(crate) fn watch(&self) -> Option<&Watch> {
        self.watch.as_ref()
    }

    pub(crate) fn forget_sentinels(&mut self) {
        self.watch = None;
    }

    pub(crate) fn electorate(&self) -> Option<&Electorate> {
        self.electorate.as_ref()
    }

    pub(crate) fn set_electorate(&mut self, electorate: Option<Electorate>) {
        self.electorate = electorate;
    }

    /// Notes a hello message that a Sentinel has published on the process `run_id`.
    pub(crate) fn on_hello(&mut self, hello: &str, run_id: &str) -> Option<()> {
        let words: Vec<&str> = hello.split(',').take(9).collect();
        let [host, port, id, _, name, primary_host, primary_port, epoch] = words[..] else {
            return None;
        };
        let is_word = |word: &str| {
            (1..256).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic())
        };
        [host, id, name, primary_host].into_iter().all(is_word).then_some(())?;
        let (epoch, address) =
            (epoch.parse().ok()?, Target { host: host.into(), port: port.parse().ok()? });
        self.watch.take_if(|watch| watch.run_id != run_id);
        let primary = Target { host: primary_host.into(), port: primary_port.parse().ok()? };
        let new = || Watch {
            name: name.into(),
            epoch,
            primary: primary.clone(),
            run_id: run_id.into(),
            sentinels: Vec::new(),
        };
        let watch = Some(self.watch.get_or_insert_with(new)).filter(|watch| watch.name == name)?;
        if epoch > watch.epoch {
            (watch.epoch, watch.primary) = (epoch, primary);
        }
        let sentinel = (String::from(id), address);
        if !watch.sentinels.contains(&sentinel) {
            watch.sentinels.retain(|(id, address)| *id != sentinel.0 && *address != sentinel.1);
            watch.sentinels.insert(0, sentinel);
            watch.sentinels.truncate(MAX_SENTINELS);
        }
        Some(())
    }

    /// Reads a line of the record, and ignores one that is not its own.
    pub(super) fn parse_line(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["group", id, ref previous @ ..] => {
                self.id = Some(parse_group_id(id.as_bytes())?);
                self.previous = previous.first().and_then(|id| parse_group_id(id.as_bytes()));
            }
            ["monitored-as", name, epoch, host, port, run_id] => {
                let primary = Target { host: host.into(), port: port.parse().ok()? };
                let (name, run_id, sentinels) = (name.into(), run_id.into(), Vec::new());
                self.watch =
                    Some(Watch { name, epoch: epoch.parse().ok()?, primary, run_id, sentinels });
            }
            ["monitored-by", id, host, port] => {
                let address = Target { host: host.into(), port: port.parse().ok()? };
                let sentinels = &mut self.watch.as_mut()?.sentinels;
                sentinels.push((id.into(), address));
                sentinels.truncate(MAX_SENTINELS);
            }
            ["electorate", ref words @ ..] => self.electorate = Some(Electorate::parse(words)?),
            _ => {}
        }
        Some(())
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(id) = self.id {
            let previous = self.previous.map(|id| format!(" {id:016x}")).unwrap_or_default();
            writeln!(f, "group {id:016x}{previous}")?;
        }
        self.electorate.iter().try_for_each(|electorate| writeln!(f, "electorate {electorate}"))?;
        let Some(Watch { name, epoch, primary, run_id, sentinels }) = &self.watch else {
            return Ok(());
        };
        writeln!(f, "monitored-as {name} {epoch} {} {} {run_id}", primary.host, primary.port)?;
        sentinels
            .iter()
            .try_for_each(|(id, at)| writeln!(f, "monitored-by {id} {} {}", at.host, at.port))
    }
}

impl Recovery {
    /// The group, once the restart record has been read.
    pub(crate) fn group(&self) -> Option<&Group> {
        self.disk.is_read().then_some(&self.disk.record.group)
    }

    pub(crate) fn group_mut(&mut self) -> &mut Group {
        &mut self.disk.record.group
    }

    pub(crate) fn inherited_group(&self) -> Option<GroupId> {
        self.inherited_group
    }

    pub(crate) fn inherit_group(&mut self, id: Option<GroupId>) {
        self.inherited_group = id;
    }

    /// The primary from which a replica's data has come.
    pub(crate) fn last_primary(&self) -> Option<&Target> {
        self.disk.record.primary.as_ref()
    }

    /// The operator has named the primary, so it need not be the same server as before.
    pub(crate) fn forget_primary(&mut self) {
        self.disk.record.primary = None;
    }

    /// Whether the directory is a copy of the one that the previous process used.
    pub(crate) fn is_copied(&self) -> bool {
        self.disk.is_copy()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_survive_a_restart() {
        let mut group = Group::default();
        group.set_id(parse_group_id(b"a"));
        group.set_id(parse_group_id(b"b"));
        for hello in [
            "h,1,s1,9,db,p,2,4",
            "h,2,s2,9,db,p,2,3",
            "h,3,s1,9,db,p,2,4",
            "h,4,s4,9,other,p,2,7",
            "a b,5,s5,9,db,p,2,4",
        ] {
            group.on_hello(hello, "run");
        }
        let text = "group 000000000000000b 000000000000000a\nmonitored-as db 4 p 2 run\n\
                    monitored-by s1 h 3\nmonitored-by s2 h 2\n";
        assert_eq!(group.to_string(), text);
        let mut read = Group::default();
        text.lines()
            .for_each(|line| read.parse_line(&line.split(' ').collect::<Vec<_>>()).unwrap());
        assert_eq!(read, group);
        assert_eq!(
            [b"a", b"b", b"c"].map(|id| read.admits(parse_group_id(id).unwrap())),
            [true, true, false]
        );
    }
}
