//! SENTINEL MONITOR. A host name must resolve before the primary is accepted.

use crate::address::Address;
use crate::clients::RequestContext;
use crate::group::Group;
use crate::sentinel::Sentinel;
use machine::{ConnId, Instant, Out};
use session::{Awaited, Session};
use wire::number::parse_i64;
use wire::reply::Reply;

const BAD_HOST: &str = "ERR Invalid IP address or hostname specified";
const DUPLICATE: &str = "ERR Duplicate master name.";

/// A valid request.
pub(crate) struct MonitorRequest {
    pub(crate) conn: ConnId,
    name: String,
    address: Address,
    quorum: usize,
}

impl Sentinel {
    /// Runs the command, or has its client wait for a look-up.
    pub(crate) fn monitor(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match self.parse_monitor(session.conn, words) {
            Err(text) => reply.error(&text),
            Ok(request) if !request.address.is_hostname() => {
                self.add_group(request, cx.now.mono, cx.out);
                reply.ok();
            }
            Ok(request) if self.connections.names.look_up(&request.address.host, cx.out) => {
                session.waiting.begin(Awaited::Directory);
                self.checks.monitors.push(request);
            }
            Ok(_) => reply.error(BAD_HOST),
        }
    }

    fn parse_monitor(&self, conn: ConnId, words: &[&[u8]]) -> Result<MonitorRequest, String> {
        let [name, host, port, quorum] = words else { return Err("ERR syntax error".into()) };
        let quorum = parse_i64(quorum).ok_or("ERR Invalid quorum")?;
        let port = parse_i64(port).ok_or("ERR Invalid port")?;
        if quorum <= 0 {
            return Err("ERR Quorum must be 1 or greater.".into());
        }
        let port = u16::try_from(port).map_err(|_| "ERR Invalid port number.")?;
        let host = String::from_utf8_lossy(host);
        let address = Address::accept(&host, port, self.settings.resolve_names).ok_or(BAD_HOST)?;
        match crate::settings::text(name).map_err(|why| format!("ERR {why}"))? {
            "" => Err("ERR A master needs a name".into()),
            name if self.groups.contains_key(name) => Err(DUPLICATE.into()),
            name => {
                Ok(MonitorRequest { conn, name: name.into(), address, quorum: quorum as usize })
            }
        }
    }

    /// Replies to the requests that waited for the look-up of `host`.
    pub(crate) fn finish_monitor_requests(
        &mut self,
        host: &str,
        resolved: bool,
        now: Instant,
        out: &mut Out,
    ) {
        let waits = |request: &mut MonitorRequest| request.address.host.eq_ignore_ascii_case(host);
        for mut request in self.checks.monitors.extract_if(.., waits).collect::<Vec<_>>() {
            let conn = request.conn;
            if !resolved || self.groups.contains_key(&request.name) {
                self.refuse_checked(conn, if resolved { DUPLICATE } else { BAD_HOST }, out);
                continue;
            }
            let first = self.connections.names.addresses(host).first();
            request.address.ip = first.map(ToString::to_string).unwrap_or_default();
            self.add_group(request, now, out);
            self.confirm_checked(conn, out);
        }
    }

    fn add_group(&mut self, request: MonitorRequest, now: Instant, out: &mut Out) {
        let mut group = Group::new(&request.name, request.address, request.quorum, now);
        group.settings.down_after = self.periods.default_down_after;
        group.settings.failover_timeout = self.periods.default_failover_timeout;
        self.emit_monitor_event(&group, out);
        self.groups.insert(request.name, group);
        self.state.save();
    }
}
