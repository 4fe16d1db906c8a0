//! MONITOR: a line for each command that ran.

use super::redacted_args;
use connector::Target;
use machine::{ConnId, Out, Peer, UnixMicros};
use session::Session;
use wire::command::{self, Command, CommandId, flag};
use wire::words;

/// The clients in MONITOR mode.
#[derive(Default)]
pub(crate) struct Monitors(Vec<ConnId>);

impl Monitors {
    /// Whether there are none.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a monitor.
    pub(crate) fn add(&mut self, conn: ConnId) {
        self.0.push(conn);
    }

    /// Removes a monitor.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.0.retain(|monitor| *monitor != conn);
    }

    /// Sends an executed command to the monitors. If its own session is one, that copy goes to
    /// `buffer`.
    pub(crate) fn feed(
        &self,
        spec: &Command,
        session: &Session,
        args: &[&[u8]],
        now: UnixMicros,
        buffer: &mut Vec<u8>,
        out: &mut Out,
    ) {
        if is_shown(spec) {
            self.feed_always(spec, session, args, now, buffer, out);
        }
    }

    /// Sends a command to the monitors regardless of its flags. Used for a script, before the
    /// commands that it runs.
    pub(crate) fn feed_always(
        &self,
        spec: &Command,
        session: &Session,
        args: &[&[u8]],
        now: UnixMicros,
        buffer: &mut Vec<u8>,
        out: &mut Out,
    ) {
        if self.0.is_empty() {
            return;
        }
        let client = match &session.peer {
            _ if session.modes.script => String::from("lua"),
            Peer::Tcp { remote, .. } => remote.to_string(),
            Peer::Unix { path } => format!("unix:{path}"),
        };
        let line = line(spec.id, session.db, &client, args, now.0);
        for monitor in &self.0 {
            if *monitor == session.conn {
                buffer.extend_from_slice(&line);
            } else {
                out.queue(*monitor, &line);
            }
        }
    }

    /// Sends a command of the replication stream to the monitors.
    pub(crate) fn feed_replicated(
        &self,
        spec: &Command,
        db: u32,
        primary: &Target,
        args: &[&[u8]],
        now: UnixMicros,
        out: &mut Out,
    ) {
        let spec = args.get(1).and_then(|word| command::lookup_sub(spec, word)).unwrap_or(spec);
        if !is_shown(spec) {
            return;
        }
        let client = match primary {
            Target { host, port } if host.contains(':') => format!("[{host}]:{port}"),
            Target { host, port } => format!("{host}:{port}"),
        };
        let line = line(spec.id, db, &client, args, now.0);
        self.0.iter().for_each(|monitor| out.queue(*monitor, &line));
    }
}

fn is_shown(spec: &Command) -> bool {
    !spec.flags.has(flag::SKIP_MONITOR) && !spec.flags.has(flag::ADMIN)
}

fn line(id: CommandId, db: u32, client: &str, args: &[&[u8]], micros: u64) -> Vec<u8> {
    let (seconds, rest) = (micros / 1_000_000, micros % 1_000_000);
    let mut line = format!("+{seconds}.{rest:06} [{db} {client}]").into_bytes();
    for arg in redacted_args(id, args) {
        line.push(b' ');
        words::quote(arg, &mut line);
    }
    line.extend_from_slice(b"\r\n");
    line
}
