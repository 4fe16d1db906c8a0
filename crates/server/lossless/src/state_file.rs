//! `lossless-PORT.conf`: a server's newest record and its stored copy ID.

use crate::entries::{self, LATER};
use crate::id::{CopyId, DeploymentId, ShardId};
use crate::local_copy::StoredCopy;
use crate::record::Record;
use crate::text_file::{Submit, TextFile};
use authority::mode::Supersession;
use machine::{FileError, FileId, FileOutput, Instant, Out, Ticket};
use std::fmt;

/// Begins a line with one of [`Membership::directives`]. After a rollback, release 0.4.0 takes the
/// line for a comment, whereas an unknown keyword would make it set the server's data aside.
const DIRECTIVE: &str = "#>";

/// The content of the file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct State {
    /// The newest record of the server's shard.
    pub record: Option<Record>,
    /// The copy ID, if it may outlive the process.
    pub copy: Option<StoredCopy>,
    /// The [name](crate::Identity::name) of the server that stored it.
    pub server: Option<String>,
    /// The replication IDs that a durable copy's AOF may have. They identify it during a rewrite.
    pub replication_ids: Vec<String>,
    /// Shards that the server has left although their records may name it.
    pub forgotten: Vec<ShardId>,
    /// The deployment that the server has joined.
    pub membership: Option<Membership>,
    /// Why the server has stopped for good, if it has.
    pub supersession: Option<Supersession>,
}

/// A server's place in a deployment. It shares the file with the copy ID, so that neither outlasts
/// the other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The deployment's ID.
    pub deployment: DeploymentId,
    /// Its `deployment-name`.
    pub name: String,
    /// The server's node ID in a replica set.
    pub node: String,
    /// The number of shards for which a cluster's slots were last balanced.
    pub balanced_for: u16,
    /// The IDs that the deployment had in earlier generations.
    pub former_ids: Vec<DeploymentId>,
    /// The `deployment-*` directives, if the server's configuration may lack them.
    pub directives: Vec<String>,
}

impl Membership {
    fn parse(text: &str) -> Option<Self> {
        let [id, name, node, shards] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        let is_node_id = node.len() == 40 && node.bytes().all(|byte| byte.is_ascii_hexdigit());
        Some(Membership {
            deployment: DeploymentId::parse(id)?,
            name: name.into(),
            node: is_node_id.then(|| node.to_ascii_lowercase())?,
            balanced_for: shards.parse().ok()?,
            former_ids: Vec::new(),
            directives: Vec::new(),
        })
    }
}

/// The file, and the content that it should have.
#[derive(Debug)]
pub struct StateFile {
    file: TextFile,
    state: State,
    revision: u64,
}

impl StateFile {
    /// The name of the file of the server that listens on `port`.
    pub fn file_name(port: u16) -> String {
        format!("lossless-{port}.conf")
    }

    /// Starts reading the file.
    pub fn open(path: String, file: FileId, submit: Submit, out: &mut Out) -> Self {
        let file = TextFile::open(path, file, submit, out);
        StateFile { file, state: State::default(), revision: 0 }
    }

    /// A file that is known to be missing or empty.
    pub fn empty(path: String, submit: Submit) -> Self {
        StateFile { file: TextFile::new(path, submit), state: State::default(), revision: 0 }
    }

    /// The path of the file.
    pub fn path(&self) -> &str {
        self.file.path()
    }

    /// The content that was read, or last passed to [`StateFile::save`].
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Whether the file has that content.
    pub fn is_saved(&self) -> bool {
        self.file.saved() == self.revision
    }

    /// Whether a file operation is in progress.
    pub fn is_busy(&self) -> bool {
        self.file.is_busy()
    }

    /// Ends the pause after a failed write.
    pub fn end_pause(&mut self) {
        self.file.end_pause();
    }

    /// Why the last write failed.
    pub fn error(&self) -> Option<&str> {
        self.file.error()
    }

    /// Sets the content, and starts or repeats a write if one is needed.
    pub fn save(&mut self, state: State, now: Instant, out: &mut Out) {
        if state != self.state {
            (self.state, self.revision) = (state, self.revision + 1);
        }
        self.file.save(self.revision, &self.state, now, out);
    }

    /// Handles a completed file operation. When reading ends, returns whether the file is usable.
    pub fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) -> Option<Result<(), String>> {
        let content = self.file.done(ticket, result, now, out)?;
        let state = content.and_then(|bytes| bytes.map_or(Ok(State::default()), State::parse));
        Some(state.map(|state| self.state = state))
    }
}

impl State {
    /// Parses the file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(content: impl AsRef<[u8]>) -> Result<Self, String> {
        let mut state = State::default();
        for entry in entries::read(content.as_ref())? {
            state.parse_line(&entry.keyword, &entry.rest).ok_or_else(|| entry.invalid())?;
        }
        if let Some(membership) = &mut state.membership {
            let text = String::from_utf8_lossy(content.as_ref());
            let lines = text.split(['\r', '\n']).filter_map(|line| line.strip_prefix(DIRECTIVE));
            let single_spaced = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
            membership.directives = lines.map(single_spaced).collect();
        }
        Ok(state)
    }

    fn parse_line(&mut self, keyword: &str, rest: &str) -> Option<()> {
        match keyword {
            "record" => self.record = Some(Record::parse(rest)?),
            "deployment" => self.membership = Some(Membership::parse(rest)?),
            "former-id" => self.membership.as_mut()?.former_ids.push(DeploymentId::parse(rest)?),
            "superseded" => self.supersession = Some(Supersession::parse(rest)?),
            "server" => self.server = Some(rest.into()),
            // No longer written.
            "directory" => {}
            "replid" => self.replication_ids.push(rest.into()),
            "forgotten" => self.forgotten.push(ShardId::parse(rest)?),
            "copy" => {
                let words: Vec<&str> = rest.split_whitespace().collect();
                self.copy = Some(StoredCopy {
                    id: CopyId::parse(words.first()?)?,
                    is_durable: words.contains(&"durable"),
                    was_shut_down: words.contains(&"shutdown"),
                });
            }
            _ => return None,
        }
        Some(())
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "# State of lossless mode. Never restore it from a backup.")?;
        if let Some(membership) = &self.membership {
            let Membership { deployment, name, node, balanced_for, former_ids, directives } =
                membership;
            // These lines have no checksum, so a line that has one must follow them.
            directives.iter().try_for_each(|line| writeln!(f, "{DIRECTIVE} {line}"))?;
            writeln!(f, "deployment {deployment} {name} {node} {balanced_for}")?;
            former_ids.iter().try_for_each(|id| writeln!(f, "{LATER}former-id {id}"))?;
        }
        if let Some(cause) = self.supersession {
            writeln!(f, "{LATER}superseded {}", cause.name())?;
        }
        self.record.iter().try_for_each(|record| writeln!(f, "record {record}"))?;
        if let Some(StoredCopy { id, is_durable, was_shut_down }) = self.copy {
            let durable = if is_durable { " durable" } else { "" };
            writeln!(f, "copy {id}{durable}{}", if was_shut_down { " shutdown" } else { "" })?;
        }
        self.server.iter().try_for_each(|name| writeln!(f, "server {name}"))?;
        self.replication_ids.iter().try_for_each(|id| writeln!(f, "replid {id}"))?;
        self.forgotten.iter().try_for_each(|shard| writeln!(f, "forgotten {shard}"))
    }
}
