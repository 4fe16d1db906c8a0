//! `notify-keyspace-events`.

use super::field::Text;
use store::events::EventClasses;

/// Which keyspace notifications are published, and on which channels.
#[derive(Clone, Default, Debug)]
pub struct KeyspaceEvents {
    /// The normalised flags.
    letters: String,
    /// `K`: publish on `__keyspace@*__` channels.
    pub by_key: bool,
    /// `E`: publish on `__keyevent@*__` channels.
    pub by_event: bool,
    /// The event classes.
    classes: EventClasses,
}

impl KeyspaceEvents {
    /// The event classes to publish; empty unless `K` or `E` is set.
    pub fn classes(&self) -> EventClasses {
        if self.by_key || self.by_event { self.classes } else { EventClasses::NONE }
    }

    /// Whether it asks for Redis 8's notifications about the fields of hashes.
    pub(super) fn has_subkeys(&self) -> bool {
        self.letters.contains(['S', 'T', 'I', 'V'])
    }
}

impl Text for KeyspaceEvents {
    fn show(&self) -> String {
        self.letters.clone()
    }

    fn take(&mut self, text: &str) {
        let class = |letter| match letter {
            b'A' => EventClasses::CHANGES,
            letter => EventClasses::of(letter).unwrap_or_default(),
        };
        self.classes = text.bytes().map(class).fold(EventClasses::NONE, EventClasses::and);
        self.by_key = text.contains('K');
        self.by_event = text.contains('E');
        self.letters = text.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classes(text: &str) -> EventClasses {
        let mut notices = KeyspaceEvents::default();
        notices.take(text);
        notices.classes()
    }

    #[test]
    fn no_keyspace_notification_is_sent_without_k_or_e() {
        assert_eq!(classes("A"), EventClasses::NONE);
        assert_eq!(classes("AK"), EventClasses::CHANGES);
        assert_eq!(classes("xE"), EventClasses::of(b'x').unwrap());
        assert!(classes("AKEm").overlap(EventClasses::of(b'm').unwrap()));
    }
}
