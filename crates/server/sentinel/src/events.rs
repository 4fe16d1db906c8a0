//! Sentinel events such as `+sdown`, logged and published in Redis's format.

use crate::address::Address;
use crate::group::{Group, Member};
use crate::sentinel::Sentinel;
use machine::{Level, Out};
use session::Topic;

/// The subject of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    Server(&'a Member),
    /// Another Sentinel, by its id.
    Peer(&'a str, &'a Address),
}

/// The subject of events about the whole group.
pub(crate) const PRIMARY: Subject<'static> = Subject::Server(&Member::Primary);

impl Group {
    /// Formats an event's subject as Redis's "instance details".
    fn describe(&self, about: Subject<'_>, names: bool) -> String {
        let describe_address =
            |address: &Address| format!("{} {}", address.announced_host(names), address.port);
        let (name, primary) = (&self.name, describe_address(&self.primary.address));
        let (kind, word, address) = match about {
            Subject::Server(Member::Primary) => return format!("master {name} {primary}"),
            Subject::Server(Member::Replica(key)) => {
                let address = self.replicas.get(key).map(|server| &server.address);
                ("slave", address.map_or_else(|| key.clone(), |at| at.host_port(names)), address)
            }
            Subject::Peer(id, address) => ("sentinel", id.into(), Some(address)),
        };
        let address = address.map(describe_address).unwrap_or_default();
        format!("{kind} {word} {address} @ {name} {primary}")
    }
}

impl Sentinel {
    /// Logs an event and publishes it on the channel of its name.
    pub(crate) fn publish_event(&mut self, level: Level, event: &str, text: &str, out: &mut Out) {
        out.log(level, format_args!("{event} {text}"));
        if level > Level::Debug {
            let (channel, message) = (event.as_bytes(), text.as_bytes());
            self.subscriptions.publish(Topic::Channel, channel, message, false);
        }
    }

    /// Emits an event of a group. A warning also runs the group's notification script.
    pub(crate) fn report(
        &mut self,
        level: Level,
        event: &str,
        group: &Group,
        text: &str,
        out: &mut Out,
    ) {
        self.publish_event(level, event, text, out);
        let script = &group.settings.notification_script;
        if level == Level::Warning && !script.is_empty() {
            self.scripts.push([script, event, text].map(String::from).to_vec());
        }
    }

    /// Like `report`, with the subject's instance details and then `more` as the text.
    pub(crate) fn event(
        &mut self,
        level: Level,
        event: &str,
        group: &Group,
        about: Subject<'_>,
        more: &str,
        out: &mut Out,
    ) {
        let text = group.describe(about, self.settings.announce_names) + more;
        self.report(level, event, group, &text, out);
    }
}
