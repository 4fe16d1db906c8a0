//! MULTI, EXEC and WATCH. The proxy buffers a transaction and sends it to one server at EXEC.

use super::behind::Behind;
use super::dispatch::Sending;
use super::everywhere;
use super::large::LARGE;
use super::links::LinkId;
use super::own::Alone;
use super::{Relay, Visit};
use front::gate;
use wire::command::{self, Command, CommandId, Group, flag};

/// The requests between MULTI and EXEC.
#[derive(Default)]
pub(super) struct Queue {
    /// The encoded requests, starting with MULTI.
    bytes: Vec<u8>,
    count: u32,
    /// The shard of their keys.
    pub(super) spot: Option<u16>,
    writes: bool,
    /// A command was rejected, so EXEC fails.
    spoilt: bool,
}

impl Queue {
    /// Whether it may be a large request once EXEC and ASKING are added, under any names.
    fn is_large(&self) -> bool {
        self.bytes.len() > LARGE / 2
    }
}

/// The keys that a client watches.
#[derive(Clone, Copy)]
pub(super) struct Watched {
    /// Their shard, or `None` if the pool has been migrated since.
    pub(super) spot: Option<u16>,
    /// The connection that received the first WATCH.
    pub(super) over: Option<LinkId>,
}

/// Maximum size of a buffered transaction, in bytes.
const MOST: usize = 512 << 20;

impl Relay {
    /// Dispatches a transaction command. Returns `None` for any other command.
    pub(super) fn transact(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut Visit<'_>,
    ) -> Option<bool> {
        match row.id {
            CommandId::Multi if visit.client.queue.is_some() => {
                visit.refuse("ERR MULTI calls can not be nested");
                Some(true)
            }
            CommandId::Watch if visit.client.queue.is_some() => {
                visit.refuse("ERR WATCH inside MULTI is not allowed");
                Some(true)
            }
            CommandId::Multi => {
                let spot = visit.client.watched.and_then(|watched| watched.spot);
                let queue = Queue { spot, bytes: raw.to_vec(), ..Queue::default() };
                visit.client.queue = Some(Box::new(queue));
                visit.session.set_closed(gate::QUEUED | gate::SINGLE, true);
                visit.say(b"+OK\r\n");
                Some(true)
            }
            CommandId::Exec if visit.client.queue.as_ref().is_some_and(|it| it.is_large()) => {
                Some(visit.in_isolation(|visit| self.exec(raw, visit)))
            }
            CommandId::Exec => Some(self.exec(raw, visit)),
            CommandId::Discard if visit.client.queue.is_none() => {
                visit.refuse("ERR DISCARD without MULTI");
                Some(true)
            }
            CommandId::Discard => {
                visit.end_queue();
                Some(self.unwatch(visit))
            }
            CommandId::Unwatch => Some(self.unwatch(visit)),
            CommandId::Watch => Some(self.watch(row, args, raw, visit)),
            _ => None,
        }
    }

    /// Queues a command inside MULTI.
    pub(super) fn enqueue(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut Visit<'_>,
    ) {
        match self.queued(row, args, raw, visit) {
            Ok(()) => visit.say(b"+QUEUED\r\n"),
            Err(why) => visit.spoil(&why),
        }
    }

    fn queued(
        &mut self,
        row: &Command,
        args: &[&[u8]],
        raw: &[u8],
        visit: &mut Visit<'_>,
    ) -> Result<(), String> {
        if row.flags.has(flag::NO_MULTI) {
            return Err("ERR Command not allowed inside a transaction".into());
        }
        if let Some(why) = everywhere::refusal(row) {
            return Err(why);
        }
        // The transaction may run on a shared connection.
        let changes_connection = match row.id {
            CommandId::Ping | CommandId::Echo => false,
            CommandId::Select => args[1] != b"0" || self.logins.get(visit.client.login).db != 0,
            _ => row.group == Group::Connection,
        };
        let behind = &self.behind[usize::from(visit.client.front)];
        let for_several = everywhere::is_for_all(row) && behind.spots().len() != 1;
        if changes_connection || for_several || row.flags.has(flag::PUBSUB) && !is_publish(row) {
            let name = everywhere::spoken(row);
            return Err(format!("ERR {name} is not possible in a transaction through a proxy"));
        }
        let limit = MOST.min(self.admission(visit.client.front).max_query);
        let Some(queue) = &mut visit.client.queue else { return Ok(()) };
        let keys = command::key_positions(row, args);
        let spots = keys.iter().map(|key| behind.spot(args[key.index], visit.client.line.birth));
        let heard_at_one = row.id == CommandId::Publish && matches!(behind, Behind::Pool(_));
        for spot in spots.chain(heard_at_one.then(|| Some(behind.spot_of_channels()))) {
            if queue.spot.is_some() && queue.spot != spot || spot.is_none() {
                return Err("CROSSSLOT Keys in request don't hash to the same slot".into());
            }
            queue.spot = spot;
        }
        if queue.bytes.len() + raw.len() > limit {
            return Err("ERR This transaction is too large for a proxy".into());
        }
        queue.bytes.extend_from_slice(raw);
        queue.count += 1;
        queue.writes |= !row.flags.has(flag::READONLY);
        Ok(())
    }

    fn exec(&mut self, raw: &[u8], visit: &mut Visit<'_>) -> bool {
        let Some(queue) = &visit.client.queue else {
            visit.refuse("ERR EXEC without MULTI");
            return true;
        };
        if queue.spoilt {
            if !self.unwatch_quietly(visit) {
                return false;
            }
            visit.end_queue();
            visit.refuse("EXECABORT Transaction discarded because of previous errors.");
            return true;
        }
        let watched = visit.client.watched;
        if queue.count == 0 && watched.is_none() {
            visit.end_queue();
            visit.say(b"*0\r\n");
            return true;
        }
        let spot = queue.spot;
        let follows = self.is_in_order(visit) && visit.may_follow(spot.as_slice());
        if !follows || watched.is_some() && !visit.is_answered() {
            return false;
        }
        let Some(mut queue) = visit.end_queue() else { return true };
        queue.bytes.extend_from_slice(raw);
        if let Some(watched) = visit.client.watched.take() {
            let Some(spot) = self.still_watched(watched, visit) else {
                // The watching connection is gone or the keys have moved, so they may have changed.
                self.drop_own(visit);
                visit.say_null_array();
                return true;
            };
            let sending = Sending { spot, writes: queue.writes, request: &queue.bytes };
            return self.pass_alone(&sending, Alone::Watches(queue.count + 1), visit);
        }
        let spot = queue.spot.unwrap_or_else(|| self.any(visit));
        let sending = Sending { spot, writes: queue.writes, request: &queue.bytes };
        self.fence(spot, visit);
        self.pass_on_behind(&sending, queue.count + 1, visit);
        true
    }

    /// Returns the shard of the watched keys if their owner has watched them without interruption.
    fn still_watched(&self, watched: Watched, visit: &Visit<'_>) -> Option<u16> {
        let (owner, _) = self.behind[usize::from(visit.client.front)].owner(watched.spot?)?;
        watched.spot.filter(|_| watched.over.and_then(|id| self.links.server(id)) == Some(owner))
    }

    fn watch(&mut self, row: &Command, args: &[&[u8]], raw: &[u8], visit: &mut Visit<'_>) -> bool {
        let behind = &self.behind[usize::from(visit.client.front)];
        let mut spot = visit.client.watched.and_then(|watched| watched.spot);
        for key in command::key_positions(row, args) {
            let own = behind.spot(args[key.index], visit.client.line.birth);
            if own.is_none() || spot.is_some() && spot != own {
                visit.refuse("CROSSSLOT Keys in request don't hash to the same slot");
                return true;
            }
            spot = own;
        }
        let Some(spot) = spot else { return true };
        let sent = self.pass_alone(
            &Sending { spot, writes: false, request: raw },
            Alone::Watches(0),
            visit,
        );
        if sent && !visit.client.line.is_empty() {
            visit.client.watched.get_or_insert(Watched { spot: Some(spot), over: None });
        }
        sent
    }

    fn unwatch(&mut self, visit: &mut Visit<'_>) -> bool {
        if !self.unwatch_quietly(visit) {
            return false;
        }
        visit.say(b"+OK\r\n");
        true
    }

    /// Clears the watches by closing their connection. Returns false if the client must wait.
    fn unwatch_quietly(&mut self, visit: &mut Visit<'_>) -> bool {
        if visit.client.watched.is_some() && !visit.is_answered() {
            return false;
        }
        if visit.client.watched.take().is_some() {
            self.drop_own(visit);
        }
        true
    }

    pub(super) fn drop_own(&mut self, visit: &mut Visit<'_>) {
        if let Some(own) = visit.client.own.take() {
            self.links.remove(own, visit.out);
        }
    }
}

fn is_publish(row: &Command) -> bool {
    matches!(row.id, CommandId::Publish | CommandId::Spublish)
}

impl Visit<'_> {
    /// Rejects a command. Inside MULTI, also makes EXEC fail.
    pub(super) fn spoil(&mut self, why: &str) {
        if let Some(queue) = &mut self.client.queue {
            queue.spoilt = true;
        }
        self.refuse(why);
    }

    fn end_queue(&mut self) -> Option<Box<Queue>> {
        self.session.set_closed(gate::QUEUED | gate::SINGLE, false);
        self.client.queue.take()
    }

    fn say_null_array(&mut self) {
        let mut reply = Vec::new();
        wire::reply::Reply::new(&mut reply, self.session.protocol).null_array();
        self.say(&reply);
    }
}
