//! Parsing of the `sentinel` directives in sentinel.conf: the user's settings and the saved state.

use crate::address::Address;
use crate::group::{Credentials, Group, PeerState};
use crate::link::Link;
use crate::sentinel::{Peer, Sentinel};
use crate::vote::EPOCH_LIMIT;
use machine::{Instant, Span};
use std::collections::BTreeMap;
use wire::number::{parse_i64, parse_u64};

/// The arguments of one `sentinel` directive.
pub type Words = Vec<Vec<u8>>;

/// What SENTINEL SIMULATE-FAILURE has asked for.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Simulated {
    pub(crate) after_election: bool,
    pub(crate) after_promotion: bool,
}

/// The global settings and state, and the groups as loaded from the file.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This Sentinel's ID; empty until it is generated.
    pub(crate) id: String,
    /// The current epoch: the highest one seen.
    pub(crate) epoch: u64,
    /// The address announced to peers. Empty and 0 mean the link's address and `port`.
    pub(crate) announce_ip: String,
    pub(crate) announce_port: u16,
    /// SENTINEL SET may not change scripts.
    pub(crate) deny_scripts: bool,
    /// `resolve-hostnames` and `announce-hostnames`.
    pub(crate) resolve_names: bool,
    pub(crate) announce_names: bool,
    /// The credentials for peer Sentinels.
    pub(crate) login: Credentials,
    /// Not saved.
    pub(crate) simulated: Simulated,
    /// The groups from the file, until the Sentinel starts.
    groups: BTreeMap<String, GroupConfig>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            id: String::new(),
            epoch: 0,
            announce_ip: String::new(),
            announce_port: 0,
            deny_scripts: true,
            resolve_names: false,
            announce_names: false,
            login: Credentials::default(),
            simulated: Simulated::default(),
            groups: BTreeMap::new(),
        }
    }
}

/// A group as configured: its settings and the addresses of its servers and peers.
#[derive(Clone, Debug)]
struct GroupConfig {
    address: Address,
    quorum: usize,
    settings: crate::group::GroupSettings,
    config_epoch: u64,
    vote_epoch: u64,
    id: Option<String>,
    replicas: Vec<Address>,
    peers: BTreeMap<String, Address>,
}

/// The pass in which a directive is applied, whatever its position in the file.
fn parse_order(line: &Words) -> u8 {
    const FIRST: [&[u8]; 9] = [
        b"announce-ip",
        b"announce-port",
        b"deny-scripts-reconfig",
        b"sentinel-user",
        b"sentinel-pass",
        b"current-epoch",
        b"myid",
        b"resolve-hostnames",
        b"announce-hostnames",
    ];
    let name = line.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    match name.as_slice() {
        b"monitor" => 1,
        name if FIRST.contains(&name) => 0,
        _ => 2,
    }
}

impl Settings {
    /// Parses the directives. `may_run` tells whether a script exists and is executable.
    ///
    /// # Errors
    /// The index of the rejected line, and the reason.
    pub fn read(
        lines: &[Words],
        may_run: &dyn Fn(&str) -> bool,
    ) -> Result<Settings, (usize, String)> {
        let mut settings = Settings::default();
        // A missing script must not prevent a restart; it is reported when it is due to run.
        let is_id = |line: &Words| line.first().is_some_and(|word| word == b"myid");
        let in_use = lines.iter().any(is_id);
        let may_run: &dyn Fn(&str) -> bool = if in_use { &|_| true } else { may_run };
        let mut order: Vec<usize> = (0..lines.len()).collect();
        order.sort_by_key(|index| parse_order(&lines[*index]));
        for index in order {
            settings.line(&lines[index], may_run).map_err(|why| (index, why))?;
        }
        Ok(settings)
    }

    /// Takes the group IDs from the text of the file. One that was saved
    /// for another primary is ignored: the operator has edited `sentinel monitor` since.
    pub fn read_group_ids(&mut self, text: &[u8]) {
        for [name, host, port, id] in crate::saved_state::group_ids(text) {
            if let Some(group) = self.groups.get_mut(&name)
                && group.address.host == host
                && group.address.port.to_string() == port
            {
                group.id = Some(id);
            }
        }
    }

    fn line(&mut self, line: &Words, may_run: &dyn Fn(&str) -> bool) -> Result<(), String> {
        let Some((name, words)) = line.split_first() else { return Err(UNKNOWN.into()) };
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        match (name.as_str(), words) {
            ("monitor", [name, host, port, quorum]) => self.monitor(name, host, port, quorum),
            (_, [value]) => self.apply_global(&name, value),
            (_, [group, words @ ..]) => {
                let resolves = self.resolve_names;
                let group = self.groups.get_mut(text(group)?);
                let group = group.ok_or("No such master with specified name.")?;
                let epoch = group.line(&name, words, resolves, may_run)?;
                self.epoch = self.epoch.max(epoch);
                Ok(())
            }
            _ => Err(UNKNOWN.into()),
        }
    }

    fn monitor(
        &mut self,
        name: &[u8],
        host: &[u8],
        port: &[u8],
        quorum: &[u8],
    ) -> Result<(), String> {
        let name = text(name)?;
        if name.is_empty() {
            return Err("A master needs a name.".into());
        }
        let quorum = parse_i64(quorum).filter(|quorum| *quorum > 0);
        let quorum = quorum.ok_or("Quorum must be 1 or greater.")? as usize;
        let address = parse_address(host, port, self.resolve_names)?;
        let group_config = GroupConfig {
            address,
            quorum,
            settings: crate::group::GroupSettings::default(),
            config_epoch: 0,
            vote_epoch: 0,
            id: None,
            replicas: Vec::new(),
            peers: BTreeMap::new(),
        };
        match self.groups.insert(name.into(), group_config) {
            Some(_) => Err("Duplicate master name.".into()),
            None => Ok(()),
        }
    }

    /// Applies a global directive.
    pub(crate) fn apply_global(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        let choice = || {
            let why = || format!("Please specify yes or no for the {name} option.");
            yes_or_no(value).ok_or_else(why)
        };
        match name {
            "announce-ip" => self.announce_ip = text(value)?.into(),
            "announce-port" => self.announce_port = port(value)?,
            "deny-scripts-reconfig" => self.deny_scripts = choice()?,
            "resolve-hostnames" => self.resolve_names = choice()?,
            "announce-hostnames" => self.announce_names = choice()?,
            "sentinel-user" => self.login.user = value.into(),
            "sentinel-pass" => self.login.password = value.into(),
            "current-epoch" => self.epoch = self.epoch.max(epoch(value)?),
            "myid" if value.len() == 40 => self.id = text(value)?.into(),
            "myid" => return Err("Malformed Sentinel id in myid option.".into()),
            _ => return Err(UNKNOWN.into()),
        }
        Ok(())
    }
}

impl GroupConfig {
    /// Applies a directive of this group. Returns the config epoch that it sets, or 0.
    fn line(
        &mut self,
        name: &str,
        words: &[Vec<u8>],
        resolves: bool,
        may_run: &dyn Fn(&str) -> bool,
    ) -> Result<u64, String> {
        let settings = &mut self.settings;
        match (name, words) {
            ("known-slave" | "known-replica", [host, port]) => {
                let address = parse_address(host, port, resolves)?;
                // Redis sometimes writes duplicates, and then rejects its own file.
                if !self.replicas.iter().any(|known| known.is_same(&address)) {
                    self.replicas.push(address);
                }
            }
            ("known-sentinel", [host, port, id]) => {
                self.peers.insert(text(id)?.into(), parse_address(host, port, resolves)?);
            }
            // Very old files have no Sentinel ID here.
            ("known-sentinel", [_, _]) => {}
            ("rename-command", [old, new]) => {
                let (old, new) = (text(old)?.to_ascii_uppercase(), text(new)?.into());
                if settings.renamed.insert(old, new).is_some() {
                    let why = "Same command renamed multiple times with rename-command.";
                    return Err(why.into());
                }
            }
            ("down-after-milliseconds", [value]) => settings.down_after = span(value, 1)?,
            ("failover-timeout", [value]) => settings.failover_timeout = span(value, 1)?,
            ("master-reboot-down-after-period" | "primary-reboot-down-after-period", [value]) => {
                settings.reboot_down_after = span(value, 0)?;
            }
            ("down-when-refused", [value]) => {
                settings.down_when_refused =
                    yes_or_no(value).ok_or("down-when-refused must be yes or no")?;
            }
            ("proxy-port", [value]) => settings.proxy_port = port(value)?,
            ("parallel-syncs", [value]) => {
                let count = parse_i64(value).and_then(|count| usize::try_from(count).ok());
                settings.parallel_syncs = count.ok_or("parallel-syncs takes a number")?;
            }
            ("notification-script", [path]) => {
                settings.notification_script = script(path, "Notification", may_run)?;
            }
            ("client-reconfig-script", [path]) => {
                settings.reconfig_script = script(path, "Client reconfiguration", may_run)?;
            }
            ("auth-pass", [value]) => settings.login.password.clone_from(value),
            ("auth-user", [value]) => settings.login.user.clone_from(value),
            ("config-epoch", [value]) => {
                self.config_epoch = epoch(value)?;
                return Ok(self.config_epoch);
            }
            ("leader-epoch", [value]) => self.vote_epoch = epoch(value)?,
            _ => return Err(UNKNOWN.into()),
        }
        Ok(0)
    }
}

const UNKNOWN: &str = "Unrecognized sentinel configuration statement.";

pub(crate) fn text(word: &[u8]) -> Result<&str, String> {
    str::from_utf8(word).map_err(|_| "names and addresses must be text in UTF-8".into())
}

pub(crate) fn yes_or_no(word: &[u8]) -> Option<bool> {
    match word.to_ascii_lowercase().as_slice() {
        b"yes" => Some(true),
        b"no" => Some(false),
        _ => None,
    }
}

pub(crate) fn port(word: &[u8]) -> Result<u16, String> {
    let port = parse_i64(word).and_then(|port| u16::try_from(port).ok());
    port.ok_or_else(|| "Invalid port number.".into())
}

fn parse_address(host: &[u8], at: &[u8], names: bool) -> Result<Address, String> {
    let at = port(at)?;
    let address = Address::accept(text(host)?, at, names);
    address.ok_or_else(|| {
        "Can't resolve instance hostname: 'sentinel resolve-hostnames yes' allows names.".into()
    })
}

fn epoch(word: &[u8]) -> Result<u64, String> {
    parse_u64(word)
        .filter(|epoch| *epoch < EPOCH_LIMIT)
        .ok_or_else(|| "an epoch must be a number".into())
}

/// A time in milliseconds.
fn span(word: &[u8], least: i64) -> Result<Span, String> {
    let millis = parse_i64(word).ok_or("expected a number of milliseconds, such as 30000")?;
    match u64::try_from(millis) {
        Ok(long) if millis >= least => Ok(Span::millis(long)),
        _ if least > 0 => Err("negative or zero time parameter.".into()),
        _ => Err("negative time parameter.".into()),
    }
}

fn script(path: &[u8], kind: &str, may_run: &dyn Fn(&str) -> bool) -> Result<String, String> {
    let path = text(path)?;
    if !may_run(path) {
        return Err(format!("{kind} script seems non existing or non executable."));
    }
    Ok(path.into())
}

impl Sentinel {
    /// Creates the groups and peers that the settings list.
    pub(crate) fn begin(&mut self, now: Instant) {
        for (name, group_config) in std::mem::take(&mut self.settings.groups) {
            let mut group = Group::new(&name, group_config.address, group_config.quorum, now);
            group.settings = group_config.settings;
            group.config_epoch = group_config.config_epoch;
            (group.vote.1, group.id) = (group_config.vote_epoch, group_config.id);
            for address in group_config.replicas {
                group.add_replica(address, now);
            }
            for (id, address) in group_config.peers {
                if id == self.settings.id {
                    continue;
                }
                group.peers.insert(id.clone(), PeerState::new(now));
                let peer = Peer { address, link: Link::new(false, now) };
                self.peers.entry(id).or_insert(peer);
            }
            self.groups.insert(name, group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, (usize, String)> {
        let words = |line: &str| line.split_whitespace().map(|word| word.into()).collect();
        let lines: Vec<Words> = text.lines().map(words).collect();
        Settings::read(&lines, &|path| path != "/missing")
    }

    #[test]
    fn lines_may_come_in_any_order() {
        let settings = read(
            "known-replica db 10.0.0.2 7001\ndown-after-milliseconds db 500\nconfig-epoch db 7\n\
             MONITOR db one 7000 2\nresolve-hostnames YES\ncurrent-epoch 3",
        );
        let settings = settings.expect("settings");
        let db = &settings.groups["db"];
        assert_eq!((db.quorum, db.settings.down_after), (2, Span::millis(500)));
        assert_eq!((settings.epoch, db.config_epoch), (7, 7));
        assert_eq!(db.replicas, [Address::new("10.0.0.2", 7001)]);
    }

    #[test]
    fn errors_give_the_line_and_the_reason() {
        for (text, line, why) in [
            ("monitor a 10.0.0.1 1 0", 0, "Quorum"),
            ("monitor a 10.0.0.1 70000 1", 0, "port"),
            ("monitor a name 1 1", 0, "resolve-hostnames yes"),
            ("monitor a 10.0.0.1 1 1\nmonitor a 10.0.0.2 1 1", 1, "Duplicate master name."),
            ("down-after-milliseconds a 5", 0, "No such master"),
            ("monitor a 10.0.0.1 1 1\nfailover-timeout a 0", 1, "negative or zero"),
            ("monitor a 10.0.0.1 1 1\nfailover-timeout a 3s", 1, "such as 30000"),
            ("monitor a 10.0.0.1 1 1\nnotification-script a /missing", 1, "non executable"),
            ("monitor a 10.0.0.1 1 1\nrename-command a x y\nrename-command a X z", 2, "multiple"),
            ("myid 123", 0, "Malformed"),
            ("resolve-hostnames maybe", 0, "yes or no"),
            ("nonsense 1", 0, UNKNOWN),
        ] {
            let (at, said) = read(text).expect_err(text);
            assert!(at == line && said.contains(why), "{text}: {at} {said}");
        }
    }

    #[test]
    fn a_replica_that_redis_wrote_twice_counts_once() {
        let text = "monitor a 10.0.0.1 1 1\nknown-replica a 10.0.0.2 1\nknown-slave a 10.0.0.2 1\n\
                    known-sentinel a 10.0.0.3 1";
        let settings = read(text).expect("settings");
        assert_eq!(settings.groups["a"].replicas.len(), 1);
        assert!(settings.groups["a"].peers.is_empty());
    }
}
