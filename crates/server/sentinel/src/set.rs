//! SENTINEL SET (settings of one group) and SENTINEL CONFIG (global settings).

use crate::clients::RequestContext;
use crate::events::PRIMARY;
use crate::group::{Group, GroupSettings};
use crate::sentinel::Sentinel;
use crate::settings::{port, yes_or_no};
use machine::{Level, Out, Span};
use session::{Awaited, Session};
use wire::glob;
use wire::number::parse_i64;
use wire::reply::Reply;

const DENIED: &str = "ERR Reconfiguration of scripts path is denied for security reasons. Check \
    the deny-scripts-reconfig configuration directive in your Sentinel configuration";

/// The texts of the `+set` events for a SENTINEL SET.
type SetEvents = Vec<String>;

/// The result of SENTINEL SET.
pub(crate) enum Outcome {
    Done,
    Refused(String),
    /// These scripts must be checked first: the name of each in an error, and its path.
    CheckScripts(Vec<(&'static str, String)>),
}

impl Sentinel {
    /// SENTINEL SET.
    pub(crate) fn set(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let outcome = self.change_group(words, false, cx.out);
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match outcome {
            Outcome::Done => reply.ok(),
            Outcome::Refused(text) => reply.error(&text),
            Outcome::CheckScripts(scripts) => {
                session.waiting.begin(Awaited::Directory);
                self.checks.begin(session.conn, words, scripts, cx.out);
            }
        }
    }

    /// Applies all changes of a SENTINEL SET, or none. `checked`: its scripts are known to exist.
    pub(crate) fn change_group(
        &mut self,
        words: &[&[u8]],
        checked: bool,
        out: &mut Out,
    ) -> Outcome {
        let name = words.first().map(|name| String::from_utf8_lossy(name).into_owned());
        let denied = self.settings.deny_scripts;
        let outcome = self.with_group(&name.unwrap_or_default(), |sentinel, group| {
            let (mut settings, mut quorum) = (group.settings.clone(), group.quorum);
            let events = match change(&words[1..], denied, &mut settings, &mut quorum) {
                Ok(events) => events,
                Err(text) => return Outcome::Refused(text),
            };
            let scripts = new_scripts(&group.settings, &settings);
            if !checked && !scripts.is_empty() {
                return Outcome::CheckScripts(scripts);
            }
            let login_changed = settings.login != group.settings.login;
            (group.settings, group.quorum) = (settings, quorum);
            sentinel.changed(group, &events, login_changed, out);
            sentinel.state.save();
            Outcome::Done
        });
        outcome.unwrap_or_else(|| Outcome::Refused("ERR No such master with that name".into()))
    }

    /// Emits the `+set` events. Reconnects if the credentials have changed (`login_changed`).
    fn changed(
        &mut self,
        group: &mut Group,
        events: &SetEvents,
        login_changed: bool,
        out: &mut Out,
    ) {
        for text in events {
            self.event(Level::Warning, "+set", group, PRIMARY, text, out);
        }
        if login_changed {
            for member in group.members() {
                if let Some((_, server)) = group.settings_and_server(&member) {
                    server.link.close(&mut self.connections, out);
                }
            }
        }
    }

    /// SENTINEL CONFIG.
    pub(crate) fn config(&mut self, words: &[&[u8]], reply: &mut Reply<'_>, out: &mut Out) {
        match words {
            [subcommand, pairs @ ..]
                if subcommand.eq_ignore_ascii_case(b"set") && pairs.len() > 1 =>
            {
                match self.set_globals(pairs, out) {
                    Ok(()) => {
                        self.state.save();
                        reply.ok();
                    }
                    Err(text) => reply.error(&text),
                }
            }
            [subcommand, patterns @ ..] if subcommand.eq_ignore_ascii_case(b"get") => {
                let (mut rest, mut found) = (self.global_settings(), Vec::new());
                for pattern in patterns {
                    let matches =
                        |name: &str| glob::matches_ignoring_case(pattern, name.as_bytes());
                    found.extend(rest.extract_if(.., |(name, _)| matches(name)));
                }
                reply.map(found.len());
                for (name, value) in found {
                    reply.bulk(name.as_bytes());
                    reply.bulk(&value);
                }
            }
            _ => reply.error(
                "ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> <value> \
                 [<param> <value> ...] are supported.",
            ),
        }
    }

    fn global_settings(&self) -> Vec<(&'static str, Vec<u8>)> {
        let settings = &self.settings;
        let yes_or_no = |is: bool| Vec::from(if is { "yes" } else { "no" });
        vec![
            ("resolve-hostnames", yes_or_no(settings.resolve_names)),
            ("announce-hostnames", yes_or_no(settings.announce_names)),
            ("announce-ip", settings.announce_ip.clone().into_bytes()),
            ("announce-port", settings.announce_port.to_string().into_bytes()),
            ("sentinel-user", settings.login.user.clone()),
            ("sentinel-pass", settings.login.password.clone()),
        ]
    }

    /// Applies all pairs of SENTINEL CONFIG SET, or none.
    fn set_globals(&mut self, pairs: &[&[u8]], out: &mut Out) -> Result<(), String> {
        let mut settings = self.settings.clone();
        let mut unset: Vec<&str> = self.global_settings().iter().map(|(name, _)| *name).collect();
        let known = unset.clone();
        for pair in pairs.chunks(2) {
            let name = String::from_utf8_lossy(pair[0]);
            let is_named = |option: &&str| option.eq_ignore_ascii_case(&name);
            let Some(at) = unset.iter().position(is_named) else {
                let fault = if known.iter().any(is_named) { "Duplicate" } else { "Invalid" };
                return Err(format!("ERR {fault} argument '{name}' to SENTINEL CONFIG SET"));
            };
            let value =
                pair.get(1).ok_or_else(|| format!("ERR Missing argument '{name}' value"))?;
            settings.apply_global(unset.swap_remove(at), value).map_err(|_| {
                let value = String::from_utf8_lossy(value);
                format!("ERR Invalid value '{value}' to SENTINEL CONFIG SET '{name}'")
            })?;
        }
        if std::mem::replace(&mut self.settings, settings).login != self.settings.login {
            for peer in self.peers.values_mut() {
                peer.link.close(&mut self.connections, out);
            }
        }
        Ok(())
    }
}

/// The scripts whose paths have changed.
fn new_scripts(old: &GroupSettings, new: &GroupSettings) -> Vec<(&'static str, String)> {
    let scripts = [
        ("Notification", &old.notification_script, &new.notification_script),
        ("Client reconfiguration", &old.reconfig_script, &new.reconfig_script),
    ];
    let new = scripts.into_iter().filter(|(_, old, new)| old != new && !new.is_empty());
    new.map(|(kind, _, path)| (kind, path.clone())).collect()
}

/// Applies options to a group's settings. Returns the texts of the events.
fn change(
    mut words: &[&[u8]],
    denied: bool,
    settings: &mut GroupSettings,
    quorum: &mut usize,
) -> Result<SetEvents, String> {
    let mut events = SetEvents::new();
    while let [option, rest @ ..] = words {
        let name = String::from_utf8_lossy(option).to_ascii_lowercase();
        let takes = if name == "rename-command" { 2 } else { 1 };
        let unknown = || {
            let option = String::from_utf8_lossy(option);
            format!("ERR Unknown option or number of arguments for SENTINEL SET '{option}'")
        };
        let values = rest.get(..takes).ok_or_else(unknown)?;
        words = &rest[takes..];
        let shown: Vec<_> = values.iter().map(|value| String::from_utf8_lossy(value)).collect();
        let bad = |value: &str| format!("ERR Invalid argument '{value}' for SENTINEL SET '{name}'");
        let number = |least: i64| {
            let number = parse_i64(values[0]).filter(|number| *number >= least);
            number.map(|number| number as u64).ok_or_else(|| bad(&shown[0]))
        };
        match name.as_str() {
            "down-after-milliseconds" => settings.down_after = Span::millis(number(1)?),
            "failover-timeout" => settings.failover_timeout = Span::millis(number(1)?),
            "parallel-syncs" => settings.parallel_syncs = number(1)? as usize,
            "quorum" => *quorum = number(1)? as usize,
            "master-reboot-down-after-period" | "primary-reboot-down-after-period" => {
                settings.reboot_down_after = Span::millis(number(0)?)
            }
            "down-when-refused" => {
                settings.down_when_refused = yes_or_no(values[0]).ok_or_else(|| bad(&shown[0]))?;
            }
            "proxy-port" => settings.proxy_port = port(values[0]).map_err(|_| bad(&shown[0]))?,
            "auth-pass" => settings.login.password = values[0].into(),
            "auth-user" => settings.login.user = values[0].into(),
            "notification-script" | "client-reconfig-script" if denied => {
                return Err(DENIED.into());
            }
            "notification-script" => settings.notification_script = shown[0].clone().into_owned(),
            "client-reconfig-script" => settings.reconfig_script = shown[0].clone().into_owned(),
            "rename-command" => {
                if let Some(empty) = shown.iter().find(|name| name.is_empty()) {
                    return Err(bad(empty));
                }
                let old = shown[0].to_ascii_uppercase();
                settings.renamed.remove(&old);
                if !old.eq_ignore_ascii_case(&shown[1]) {
                    settings.renamed.insert(old, shown[1].clone().into_owned());
                }
            }
            _ => return Err(unknown()),
        }
        let shown = if name == "auth-pass" { "******".into() } else { shown.join(" ") };
        events.push(format!(" {} {shown}", String::from_utf8_lossy(option)));
    }
    Ok(events)
}
