//! `notify-keyspace-events`.

use super::field::Text;
use store::events::Classes;

/// Which keyspace notifications are published, and on which channels.
#[derive(Clone, Default, Debug)]
pub struct Notices {
    /// The normalised flags.
    letters: String,
    /// `K`: publish on `__keyspace@*__` channels.
    pub by_key: bool,
    /// `E`: publish on `__keyevent@*__` channels.
    pub by_event: bool,
    /// The event classes.
    classes: Classes,
}

impl Notices {
    /// The event classes to publish; empty unless `K` or `E` is set.
    pub fn classes(&self) -> Classes {
        if self.by_key || self.by_event { self.classes } else { Classes::NONE }
    }
}

impl Text for Notices {
    fn show(&self) -> String {
        self.letters.clone()
    }

    fn take(&mut self, text: &str) {
        let class = |letter| match letter {
            b'A' => Classes::CHANGES,
            letter => Classes::of(letter).unwrap_or_default(),
        };
        self.classes = text.bytes().map(class).fold(Classes::NONE, Classes::and);
        self.by_key = text.contains('K');
        self.by_event = text.contains('E');
        self.letters = text.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classes(text: &str) -> Classes {
        let mut notices = Notices::default();
        notices.take(text);
        notices.classes()
    }

    #[test]
    fn without_a_channel_nothing_is_told() {
        assert_eq!(classes("A"), Classes::NONE);
        assert_eq!(classes("AK"), Classes::CHANGES);
        assert_eq!(classes("xE"), Classes::of(b'x').unwrap());
        assert!(classes("AKEm").overlap(Classes::of(b'm').unwrap()));
    }
}
