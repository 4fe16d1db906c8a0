//! What becomes of a request.

use super::behind::Behind;
use super::line::Place;
use super::link::{Expected, Whom};
use super::{Relay, Visit, streams};
use front::gate;
use machine::{Instant, Out};
use wire::command::{self, Command, flag};

/// A request that is sent to a server.
pub(super) struct Sending<'r> {
    pub(super) spot: u16,
    pub(super) writes: bool,
    pub(super) request: &'r [u8],
}

impl Relay {
    /// Takes a request in, of which `raw` is the whole; false: it has to wait until the client's
    /// earlier ones are answered.
    #[inline]
    pub(super) fn request(&mut self, args: &[&[u8]], raw: &[u8], visit: &mut Visit<'_>) -> bool {
        let row = command::lookup(args[0]);
        if let Some(row) = row
            && row.one_key
            && !row.flags.has(flag::BLOCKING)
            && visit.session.closed == 0
            && let Some(key) = args.get(usize::from(row.first_key))
        {
            return self.of_key(key, !row.flags.has(flag::READONLY), raw, visit);
        }
        self.other(row, args, raw, visit)
    }

    /// A request about one key.
    #[inline]
    fn of_key(&mut self, key: &[u8], writes: bool, raw: &[u8], visit: &mut Visit<'_>) -> bool {
        if !self.is_in_order(visit) {
            return false;
        }
        let behind = &self.behind[usize::from(visit.client.front)];
        match behind.spot(key, visit.client.line.birth) {
            Some(spot) if !visit.may_follow(&[spot]) => return false,
            Some(spot) => self.pass_on(&Sending { spot, writes, request: raw }, visit),
            None => self.no_server(visit),
        }
        true
    }

    /// Whether a request that is sent now runs after the client's earlier ones, which may be on
    /// their way to a former owner. If not, the client waits for these.
    #[inline]
    pub(super) fn is_in_order(&self, visit: &mut Visit<'_>) -> bool {
        let version = self.behind[usize::from(visit.client.front)].version();
        if visit.client.version != version && !visit.is_answered() {
            return false;
        }
        visit.client.version = version;
        true
    }

    /// A request with several keys of this spot is sent.
    pub(super) fn fence(&self, spot: u16, visit: &mut Visit<'_>) {
        if let Behind::Cluster(_) = self.behind[usize::from(visit.client.front)] {
            visit.client.line.fenced.insert(spot);
        }
    }

    /// Sends a request to the server of a spot, which answers it.
    #[inline]
    pub(super) fn pass_on(&mut self, sending: &Sending<'_>, visit: &mut Visit<'_>) {
        self.pass_on_behind(sending, 0, visit);
    }

    /// The same for several requests that belong together: so many replies come before the one that
    /// the client gets.
    #[inline]
    pub(super) fn pass_on_behind(
        &mut self,
        sending: &Sending<'_>,
        passed: u32,
        visit: &mut Visit<'_>,
    ) {
        let number = visit.client.line.expect();
        let place =
            Place { conn: visit.session.conn, birth: visit.client.line.birth, number, part: 0 };
        self.send_for(place, sending, passed, visit);
    }

    /// Sends what a part of a client's request came to.
    #[inline]
    pub(super) fn send_for(
        &mut self,
        place: Place,
        sending: &Sending<'_>,
        passed: u32,
        visit: &mut Visit<'_>,
    ) {
        let expected =
            Expected { passed, ..Expected::new(Whom::Client(place), sending, visit.now.mono) };
        let (front, login) = (visit.client.front, visit.client.login);
        self.send((front, login), expected, sending.request, visit.now.mono, visit.out);
    }

    /// Sends a request to the server of its spot, or keeps it until there is one.
    #[inline]
    pub(super) fn send(
        &mut self,
        (front, login): (u16, super::LoginId),
        expected: Expected,
        request: &[u8],
        now: Instant,
        out: &mut Out,
    ) {
        let Some((first, connections)) = self.behind[usize::from(front)].owner(expected.spot)
        else {
            return self.park((front, login), expected, request.to_vec(), now);
        };
        if let Whom::Client(place) = expected.whom
            && expected.alone
        {
            return self.send_alone((first, place), expected, request, out);
        }
        // A client's requests take one way, so that they run in their order.
        let way = match expected.whom {
            Whom::Client(place) if connections > 1 => place.conn.0 % connections,
            _ => 0,
        };
        self.send_to(first + way, login, expected, request, out);
    }

    #[inline]
    pub(super) fn send_to(
        &mut self,
        server: u32,
        login: super::LoginId,
        expected: Expected,
        request: &[u8],
        out: &mut Out,
    ) {
        let link = self.links.shared(server, login).unwrap_or_else(|| {
            let target = &self.servers[server as usize].0;
            let link = self.links.open((server, target), login, out);
            self.links.share(server, login, link);
            link
        });
        self.links.push(link, expected, request);
    }

    /// A request that is not simply about one key.
    fn other(
        &mut self,
        row: Option<&'static Command>,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut Visit<'_>,
    ) -> bool {
        let row = row.map(|row| match args.get(1) {
            Some(word) if !row.subcommands.is_empty() => {
                command::lookup_sub(row, word).unwrap_or(row)
            }
            _ => row,
        });
        let closed = visit.session.closed;
        let Some(row) = row else {
            return self.unknown(args, raw, visit);
        };
        if !row.accepts(args.len()) {
            visit.spoil(&front::wrong_arity(row));
            return true;
        }
        let shut = closed & gate::demands(row);
        if shut & gate::AUTH != 0 {
            visit.refuse("NOAUTH Authentication required.");
            return true;
        }
        if shut & gate::UNSUBSCRIBED != 0 {
            visit.refuse(&gate::subscribed(row));
            return true;
        }
        if shut & gate::QUEUED != 0 {
            self.enqueue(row, args, raw, visit);
            return true;
        }
        if let Some(done) = self.transact(row, args, raw, visit) {
            return done;
        }
        if streams::is_about_channels(row) {
            return self.listen_to(row, args, raw, visit);
        }
        if let Some(done) = self.own(row.id, args, visit) {
            return done;
        }
        let keys = command::key_positions(row, args);
        if !self.is_in_order(visit) {
            return false;
        }
        if keys.is_empty() {
            // Such as FLUSHALL, which concerns every slot.
            let fenced = visit.client.line.fenced.first().copied();
            let follows = visit.may_follow(fenced.as_slice());
            return follows && self.everywhere(row, args, raw, visit);
        }
        self.of_keys(row, args, &keys, raw, visit)
    }

    /// A command that only the servers may know: most have a key behind their name.
    fn unknown(&mut self, args: &[&[u8]], raw: &[u8], visit: &mut Visit<'_>) -> bool {
        if !visit.session.is_authenticated() {
            visit.refuse("NOAUTH Authentication required.");
            return true;
        }
        if visit.session.closed != 0 {
            visit.spoil(&front::unknown_command(args));
            return true;
        }
        if args[0].eq_ignore_ascii_case(b"proxy") {
            self.proxy_command(args, visit);
            return true;
        }
        self.of_key(args.get(1).copied().unwrap_or_default(), true, raw, visit)
    }

    /// All servers of a pool are left out.
    #[cold]
    pub(super) fn no_server(&mut self, visit: &mut Visit<'_>) {
        if let Behind::Pool(members) = &mut self.behind[usize::from(visit.client.front)] {
            members.counts.forward_error += 1;
        }
        visit.refuse("ERR Connection refused");
    }
}
