//! Push messages: pub/sub delivery, keyspace notifications and CLIENT TRACKING invalidations.

use crate::node::Node;
use crate::overwrites::OVERWRITE_EVENTS;
use crate::scripting::ScriptGuard;
use machine::Out;
use session::{Session, Subscriptions, Topic};
use store::events::{Event, EventClasses};
use wire::command::keys::uses::NOT_KEY;
use wire::command::{self, Command};

/// The key events that invalidate client-side caches.
pub(super) const INVALIDATING_EVENTS: EventClasses =
    EventClasses::CHANGES.and(EventClasses::SILENT).and(EventClasses::DATABASE);

/// The percentage of time that incremental cleanup may use.
const SHARE: u8 = 25;

impl Node {
    /// Sends pending pub/sub messages and invalidations at the end of an event-loop iteration.
    #[inline]
    pub(crate) fn send_push_messages(&mut self, out: &mut Out) {
        if let Some(clustering) = &mut self.clustering {
            clustering.send_messages(&mut self.sessions, out);
        }
        if self.subscriptions.has_pending() {
            self.send_messages(None, out);
        }
        if self.subscriptions.needs_sweep() && self.subscriptions.sweep() {
            out.more_work(SHARE);
        }
        if let Some(garbage) = self.tracking.take_garbage() {
            self.memory.dispose(garbage, out);
        }
        if self.tracking.is_on() {
            if self.tracking.limit(self.config.clients.tracked_keys) {
                out.more_work(SHARE);
            }
            if self.tracking.has_pending() {
                self.tracking.send(&mut self.sessions, out);
            }
        }
        self.check_output_memory(out);
    }

    /// Whether `overwritten` or `type_changed` notifications are enabled.
    pub(crate) fn notifies_overwrites(&self) -> bool {
        self.config.clients.keyspace_events.classes().overlap(OVERWRITE_EVENTS)
    }

    /// Publishes a notification on the `__keyspace@` and `__keyevent@` channels, if its class is
    /// enabled.
    pub(super) fn notify(&mut self, event: Event, db: u32, key: &[u8]) {
        if !self.config.clients.keyspace_events.classes().overlap(event.class) {
            return;
        }
        let mut emit = |kind: &str, name: &[u8], message: &[u8]| {
            let channel = [format!("__{kind}@{db}__:").as_bytes(), name].concat();
            publish(&mut self.subscriptions, self.scripting.guard_mut(), &channel, message);
        };
        if self.config.clients.keyspace_events.by_key {
            emit("keyspace", key, event.name.as_bytes());
        }
        if self.config.clients.keyspace_events.by_event {
            emit("keyevent", event.name.as_bytes(), key);
        }
    }

    /// Publishes Redis 8's subkey notifications for the fields of a hash.
    pub(super) fn notify_fields(&mut self, event: Event, db: u32, key: &[u8], fields: &[&[u8]]) {
        let (config, name) = (&self.config.clients.keyspace_events, event.name.as_bytes());
        let mut emit = |letter, kind: &str, channel: &[&[u8]], message: &[&[u8]]| {
            if config.has(letter) && !fields.is_empty() {
                let channel = [format!("__{kind}@{db}__:").into_bytes(), channel.concat()].concat();
                let guard = self.scripting.guard_mut();
                publish(&mut self.subscriptions, guard, &channel, &message.concat());
            }
        };
        let counted = |text: &[u8]| [format!("{}:", text.len()).as_bytes(), text].concat();
        let list = fields.iter().map(|field| counted(field)).collect::<Vec<_>>().join(&b',');
        emit('S', "subkeyspace", &[key], &[name, b"|", &list]);
        emit('T', "subkeyevent", &[name], &[&counted(key), b"|", &list]);
        for field in fields.iter().filter(|_| !key.contains(&b'\n')) {
            emit('I', "subkeyspaceitem", &[key, b"\n", field], &[name]);
        }
        emit('V', "subkeyspaceevent", &[name, b"|", key], &[&list]);
    }

    /// Queues invalidations for a changed key or a flushed database.
    pub(super) fn queue_invalidations(&mut self, event: Event, key: &[u8]) {
        if event.class == EventClasses::DATABASE {
            self.tracking.all_changed(self.current_client);
        } else if event.class.overlap(INVALIDATING_EVENTS) {
            self.tracking.changed(key, self.current_client);
        }
    }

    /// After the dataset is replaced, invalidates all client caches and rechecks all blocked
    /// clients.
    pub(super) fn notify_dataset_replaced(&mut self) {
        self.blocking.mark_all();
        if self.tracking.is_on() {
            self.tracking.all_changed(0);
        }
    }

    /// Records the keys that a tracking client has read.
    #[cold]
    pub(crate) fn remember_read(&mut self, spec: &Command, session: &Session, args: &[&[u8]]) {
        for key in command::key_positions(spec, args) {
            if let Some(key) = args.get(key.index).filter(|_| key.uses & NOT_KEY == 0) {
                self.tracking.remember(session, key);
            }
        }
    }
}

/// Publishes a keyspace notification, or defers it while its write can still be undone.
fn publish(
    subscriptions: &mut Subscriptions,
    guard: &mut ScriptGuard,
    channel: &[u8],
    text: &[u8],
) {
    if guard.is_running() {
        guard.defer(None, channel, text);
    } else {
        subscriptions.publish(Topic::Channel, channel, text, true);
    }
}
