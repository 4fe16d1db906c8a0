//! Saves and restores the ACL users, and the directives that a deployment has as settings.
//!
//! The file has the commands that create them: ACL SETUSER and CONFIG SET.

use super::archive::Archive;
use super::manifest::{Manifest, SavedSettings, hex};
use super::primaries::{Primaries, Primary};
use super::{Error, Result, command};
use client::reply::field;
use client::table::plural;
use client::{Code, Connector, ErrorReply};
use object_storage::SpillBuffer;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use transfer::peer::Peer;
use wire::value::Value;

/// It depends on the target's hosts and shards, and a lower value would evict restored keys.
const UNRESTORED_DIRECTIVE: &[u8] = b"maxmemory";
/// The directives whose values applications can tell apart, and that a migration copies.
const VISIBLE_DIRECTIVES: [&str; 4] =
    ["maxmemory-policy", "notify-keyspace-events", "proto-max-bulk-len", "timeout"];

/// What a restore is to take from that file.
#[derive(clap::Args, Clone, Copy, Default)]
#[command(about = None, long_about = None)]
pub(super) struct Wanted {
    /// Also create the backup's ACL users that the target lacks
    #[arg(long)]
    users: bool,
    /// Also apply the directives that were set for the whole source deployment
    #[arg(long)]
    settings: bool,
}

/// The commands that a restore sends.
#[derive(Default)]
pub(super) struct Settings(Vec<Vec<Vec<u8>>>);

/// The elements of a reply. `None` if the server refuses the request, which must not fail a backup.
fn list(server: &mut Peer, words: &[&str]) -> Result<Option<Vec<Value>>> {
    let reply = server.call(words).map_err(Error::Server)?;
    Ok(ErrorReply::of(&reply).is_none().then(|| reply.items().to_vec()))
}

/// The command for a line of ACL LIST.
fn user_command(line: &[u8]) -> Vec<&[u8]> {
    // The first word is `user`. ACL SETUSER joins the words of a selector again.
    let rules = line.split(|byte| *byte == b' ').skip(1).filter(|word| !word.is_empty());
    Vec::from_iter([&b"ACL"[..], b"SETUSER"].into_iter().chain(rules))
}

pub(super) fn save(
    (primary, connector): (&Primary, &Connector),
    archive: &Archive,
    id: &str,
) -> Result<SavedSettings> {
    let mut server = Peer::open(&primary.endpoint, connector).map_err(Error::Server)?;
    let mut commands = SpillBuffer::default();
    let users = list(&mut server, &["ACL", "LIST"])?;
    for line in users.iter().flatten().filter_map(Value::as_bytes) {
        command::put(&user_command(line), &mut commands);
    }
    let entries = match primary.reading.info.field("deployment_settings") {
        Some(_) => list(&mut server, &["DEPLOYMENT", "SETTINGS", "LIST"])?,
        None => Some(Vec::new()),
    };
    let mut directives = 0;
    // A file that has changed since overrides a setting.
    let is_in_force = |entry: &&Value| field(entry, "source").as_deref() != Some("file");
    for entry in entries.iter().flatten().filter(is_in_force) {
        if let Some((name, value)) = field(entry, "directive").zip(field(entry, "value")) {
            command::put(&["CONFIG", "SET", &name, &value], &mut commands);
            directives += 1;
        }
    }
    let file = archive.settings_file(id);
    let encrypted = archive.keys.encrypt(Vec::new()).and_then(|mut writer| {
        writer.write_all(&commands)?;
        writer.finish()
    });
    let bytes = encrypted.map_err(|error| archive.error(&file, error))?;
    let sha256 = hex(Sha256::new_with_prefix(&bytes));
    archive.put(&file, bytes)?;
    let users = users.map(|users| users.len() as u64);
    Ok(SavedSettings { file, sha256, users, directives: entries.map(|_| directives) })
}

/// A further sentence about what a new backup lacks.
pub(super) fn omission(saved: &SavedSettings) -> Option<&'static str> {
    match (saved.users, saved.directives) {
        (None, _) => Some(" The users were not saved, because the server refuses ACL LIST."),
        (_, None) => Some(" The settings were not saved: the server refuses DEPLOYMENT SETTINGS."),
        _ => None,
    }
}

fn read_stored(archive: &Archive, saved: &SavedSettings) -> Result<Vec<u8>> {
    let bytes = archive.read_small(&saved.file)?;
    if hex(Sha256::new_with_prefix(&bytes)) != saved.sha256 {
        let why = io::Error::other("it differs from the manifest's checksum");
        return Err(archive.error(&saved.file, why));
    }
    Ok(bytes)
}

/// Checks the file's checksum, and its commands if it can be decrypted.
pub(super) fn verify(archive: &Archive, manifest: &Manifest) -> Result<()> {
    match &manifest.settings {
        None => Ok(()),
        Some(saved) if archive.keys.is_locked_out(manifest.recipients()) => {
            read_stored(archive, saved).map(drop)
        }
        Some(saved) => Settings::parse(archive, saved, manifest.recipients()).map(drop),
    }
}

impl Wanted {
    /// The plan's sentences about the users and the settings.
    pub(super) fn describe(self, manifest: &Manifest) -> String {
        let saved = manifest.settings.as_ref();
        let users = match saved.and_then(|saved| saved.users) {
            None => "The backup has no users.".into(),
            Some(count) if self.users => {
                format!(
                    "Of its {}, those that the target lacks are created.",
                    plural(count, "user")
                )
            }
            Some(count) => format!("It omits {}, unless you add --users.", plural(count, "user")),
        };
        let settings = match saved.and_then(|saved| saved.directives) {
            None => " The backup has no settings.".into(),
            Some(0) => String::new(),
            Some(count) if self.settings => {
                format!(" It applies {}, but never maxmemory.", plural(count, "setting"))
            }
            Some(count) => {
                format!(" It omits {}, unless you add --settings.", plural(count, "setting"))
            }
        };
        users + &settings
    }
}

impl Settings {
    /// Reads the commands that are wanted. Fails if the backup lacks them.
    pub(super) fn read(archive: &Archive, manifest: &Manifest, wanted: Wanted) -> Result<Self> {
        if !wanted.users && !wanted.settings {
            return Ok(Settings::default());
        }
        let has_wanted = |saved: &&SavedSettings| {
            (saved.users.is_some() || !wanted.users)
                && (saved.directives.is_some() || !wanted.settings)
        };
        let Some(saved) = manifest.settings.as_ref().filter(has_wanted) else {
            return Err(Error::refused(
                "the backup lacks its users or its settings. Omit --users and --settings",
            ));
        };
        let Settings(mut commands) = Settings::parse(archive, saved, manifest.recipients())?;
        commands.retain(|words| if is_user(words) { wanted.users } else { wanted.settings });
        Ok(Settings(commands))
    }

    /// Reads a running server, and prints what it does not reveal.
    pub(super) fn of_server(primary: &Primary, connector: &Connector) -> Result<Self> {
        let mut server = Peer::open(&primary.endpoint, connector).map_err(Error::Server)?;
        let owned = |words: Vec<&[u8]>| Vec::from_iter(words.into_iter().map(<[u8]>::to_vec));
        let (users, mut missing) = (list(&mut server, &["ACL", "LIST"])?, Vec::new());
        missing.extend(users.is_none().then_some("users"));
        let lines = users.iter().flatten().filter_map(Value::as_bytes);
        let mut commands = Vec::from_iter(lines.map(user_command).map(owned));
        for name in VISIBLE_DIRECTIVES {
            let reply = list(&mut server, &["CONFIG", "GET", name])?.unwrap_or_default();
            match reply.get(1).and_then(Value::as_bytes) {
                Some(value) => {
                    commands.push(owned(vec![b"CONFIG", b"SET", name.as_bytes(), value]))
                }
                None => missing.push(name),
            }
        }
        if !missing.is_empty() {
            let missing = missing.join(", ");
            println!("Warning: the source does not show its {missing}. Set them on the target.");
        }
        Ok(Settings(commands))
    }

    fn parse(archive: &Archive, saved: &SavedSettings, recipients: &[String]) -> Result<Self> {
        let (stored, mut bytes) = (read_stored(archive, saved)?, Vec::new());
        let file = archive.keys.decrypt(&stored[..], recipients);
        let read = file.and_then(|mut file| file.read_to_end(&mut bytes));
        read.map_err(|error| archive.error(&saved.file, error))?;
        let (mut rest, mut words, mut commands) = (&bytes[..], Vec::new(), Vec::new());
        while !rest.is_empty() {
            match (command::parse(rest, &mut words), &words[..]) {
                (Ok(Some(len)), [b"ACL", b"SETUSER", _, ..] | [b"CONFIG", b"SET", _, _]) => {
                    commands.push(words.iter().map(|word| word.to_vec()).collect());
                    rest = &rest[len..];
                }
                _ => return Err(archive.error(&saved.file, io::Error::other("it is damaged"))),
            }
        }
        Ok(Settings(commands))
    }

    /// Connects to the servers that have to get the commands: one of a deployment, or else all.
    fn connect(&self, target: &Primaries, connector: &Connector) -> Result<Vec<Peer>> {
        let open = |endpoint: &_| Peer::open(endpoint, connector).map_err(Error::Server);
        if self.0.is_empty() {
            return Ok(Vec::new());
        } else if shares_settings(target) {
            let mut server = open(&target.all[0].endpoint)?;
            server.query_text(&["DEPLOYMENT", "PROXIED"]).map_err(Error::Server)?;
            return Ok(vec![server]);
        }
        let servers = target.deployment.serving().flat_map(survey::Shard::servers);
        servers.map(|index| open(&target.deployment.nodes[index].endpoint())).collect()
    }

    /// Fails unless every server can be reached, and would run the commands.
    pub(super) fn check(&self, target: &Primaries, connector: &Connector) -> Result<()> {
        let probes: [&[&str]; 3] = [
            &["ACL", "USERS"],
            &["ACL", "SETUSER", "holdfast-probe", "invalid-rule"],
            &["CONFIG", "SET", "invalid-directive", "1"],
        ];
        let is_needed =
            |probe: &&&[&str]| self.0.iter().any(|words| words[0] == probe[0].as_bytes());
        for mut server in self.connect(target, connector)? {
            for probe in probes.iter().filter(is_needed) {
                let reply = ErrorReply::of(&server.call(probe).map_err(Error::Server)?);
                if reply.is_some_and(|error| {
                    matches!(error.code(), Code::NoPerm | Code::UnknownCommand)
                }) {
                    let why = format!("it does not accept {} {}", probe[0], probe[1]);
                    return Err(Error::Refused(server.error_text(why) + ". Nothing was changed"));
                }
            }
        }
        Ok(())
    }

    /// The users that a server has, if any are to be restored.
    fn existing_users(&self, server: &mut Peer) -> Result<Vec<Value>> {
        if !self.0.iter().any(|words| is_user(words)) {
            return Ok(Vec::new());
        }
        let users = list(server, &["ACL", "USERS"])?;
        let why = "it does not accept ACL USERS. Restore the users as an administrator";
        users.ok_or_else(|| Error::Server(server.error_text(why)))
    }

    /// Sends the commands, and goes on after one that is rejected.
    pub(super) fn apply(
        &self,
        target: &Primaries,
        connector: &Connector,
        has_data: bool,
    ) -> Result<()> {
        let (mut kept, mut failures) = (BTreeSet::new(), 0);
        for mut server in self.connect(target, connector)? {
            let existing = self.existing_users(&mut server)?;
            for words in &self.0 {
                let (kind, is_kept) = if is_user(words) {
                    // A changed password could lock out this command, or the servers themselves.
                    ("user", existing.iter().any(|user| user.as_bytes() == Some(&words[2])))
                } else {
                    ("directive", words[2] == UNRESTORED_DIRECTIVE)
                };
                let name = format!("{kind} {}", words[2].escape_ascii());
                if is_kept {
                    kept.insert(name);
                    continue;
                }
                if let Some(error) = ErrorReply::of(&server.call(words).map_err(Error::Server)?) {
                    println!("{} rejects the {name}: {error}", server.name);
                    failures += 1;
                }
            }
        }
        if !kept.is_empty() {
            println!("The target keeps its own {}.", Vec::from_iter(kept).join(", "));
        }
        if failures > 0 {
            let commands = plural(failures, "command");
            let end = if has_data { ". It has all data" } else { "" };
            return Err(Error::Server(format!("the target has rejected {commands}{end}")));
        } else if !self.0.is_empty() && !shares_settings(target) {
            println!(
                "To keep the users and settings, run ACL SAVE or CONFIG REWRITE on each server."
            );
        }
        Ok(())
    }
}

fn is_user(words: &[Vec<u8>]) -> bool {
    words[0] == b"ACL"
}

fn shares_settings(target: &Primaries) -> bool {
    target.all[0].reading.info.field("deployment_settings").is_some()
}
