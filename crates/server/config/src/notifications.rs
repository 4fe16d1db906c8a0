//! `notify-keyspace-events`.

use super::field::Text;
use store::events::{Event, EventClasses};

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
    /// What subkey notifications need, if they are enabled.
    of_fields: EventClasses,
}

impl KeyspaceEvents {
    /// The event classes to publish; empty unless some kind of channel is enabled.
    pub fn classes(&self) -> EventClasses {
        let classes = if self.by_key || self.by_event { self.classes } else { EventClasses::NONE };
        classes.and(self.of_fields)
    }

    /// Whether this letter is set.
    pub fn has(&self, letter: char) -> bool {
        self.letters.contains(letter)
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
        let hashes = Event::HSET.class;
        let has_fields = text.contains(['S', 'T', 'I', 'V']) && self.classes.overlap(hashes);
        self.of_fields =
            if has_fields { hashes.and(EventClasses::FIELDS) } else { EventClasses::NONE };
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
