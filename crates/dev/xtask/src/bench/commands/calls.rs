//! The calls that `--commands` measures. `calls.txt` lists them, and explains its notation.

use std::ops::Range;
use testkit::client::request;

/// The most repetitions of the words in braces.
const MAX_WIDTH: u64 = 1000;

/// One line of `calls.txt`.
pub(super) struct Call {
    text: &'static str,
    uses_up_keys: bool,
}

/// A seeded generator, so that all servers get the same requests.
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Random(seed)
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) % limit
    }
}

pub(super) fn all() -> Vec<Call> {
    let lines = include_str!("calls.txt").lines();
    let calls = lines.filter(|line| !line.is_empty() && !line.starts_with("//"));
    let parse = |line: &'static str| Call {
        text: line.trim_start_matches('!'),
        uses_up_keys: line.starts_with('!'),
    };
    calls.map(parse).collect()
}

impl Call {
    pub(super) fn text(&self) -> &'static str {
        self.text
    }

    pub(super) fn uses_up_keys(&self) -> bool {
        self.uses_up_keys
    }

    pub(super) fn depends_on_size(&self) -> bool {
        let is_sized = |word: &str| word.starts_with('$') && !["$new", "$number"].contains(&word);
        self.text.split(' ').any(is_sized) || self.text.contains(['{', '<'])
    }

    /// The encoded requests of one call, on the keys of this instance.
    pub(super) fn requests(
        &self,
        instance: u64,
        size: u64,
        dump: &[u8],
        random: &mut Random,
    ) -> Vec<Vec<u8>> {
        let width = size.min(MAX_WIDTH);
        let (element, first) = (random.below(size), random.below(size - width + 1));
        let values = Values { instance, size, element, elements: first..first + width, dump };
        self.text.split(" ; ").map(|command| values.encode(command)).collect()
    }
}

/// What replaces the placeholders of a command.
pub(super) struct Values<'d> {
    pub(super) instance: u64,
    pub(super) size: u64,
    /// The element of the words outside braces.
    pub(super) element: u64,
    /// The elements of the words in braces.
    pub(super) elements: Range<u64>,
    pub(super) dump: &'d [u8],
}

impl Values<'_> {
    pub(super) fn encode(&self, command: &str) -> Vec<u8> {
        let mut words = Vec::new();
        for (index, part) in command.split(['{', '}']).enumerate() {
            let is_repeated = index % 2 == 1;
            let single = self.element..self.element + 1;
            for element in if is_repeated { self.elements.clone() } else { single } {
                words.extend(part.split_whitespace().map(|word| self.fill(word, element)));
            }
        }
        request(&words)
    }

    fn fill(&self, word: &str, element: u64) -> Vec<u8> {
        // The elements are spread over an area of one square degree.
        let degrees = |factor: u64| format!("{:.5}", 40.0 + (element * factor % 9973) as f64 / 1e4);
        let text = match word {
            "<dump>" => return self.dump.to_vec(),
            "<text>" => "lorem ip".repeat(self.size as usize),
            "<size>" => self.size.to_string(),
            "<half>" => (self.size / 2).to_string(),
            "<width>" => (self.elements.end - self.elements.start).to_string(),
            "<place>" => return degrees(7919).into_bytes(),
            "<other-place>" => return degrees(104_729).into_bytes(),
            _ => word
                .replace('$', &format!("{}:", self.instance))
                .replace('#', &format!("{element:07}"))
                .replace('%', &element.to_string())
                .replace('^', &(element + self.size / 2).to_string()),
        };
        text.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::command::{self, Group};

    /// They wait for other servers, serve only for debugging, or need an LFU policy.
    const UNMEASURED: [&str; 6] =
        ["migrate", "wait", "waitaof", "pfdebug", "pfselftest", "object freq"];

    #[test]
    fn every_data_command_has_a_call() {
        use Group::{Bitmap, Generic, Geo, Hash, Hyperloglog, List, Set, SortedSet, Stream};
        let groups = [Bitmap, Generic, Geo, Hash, Hyperloglog, List, Set, SortedSet, Stream];
        let groups = [&groups[..], &[Group::String, Group::Transactions]].concat();
        let commands = all().into_iter().flat_map(|call| call.text.split(" ; "));
        let commands = Vec::from_iter(commands.map(|text| text.to_lowercase() + " "));
        let specs = command::all().iter().filter(|spec| {
            let is_leaf = spec.implemented && spec.subcommands.is_empty() && spec.name != "help";
            is_leaf && (groups.contains(&spec.group) || spec.is_script())
        });
        let names = specs.map(|spec| spec.full_name().to_string().replace('|', " "));
        let is_called = |name: &String| {
            commands.iter().any(|text| text.starts_with(&format!("{name} ")))
                || UNMEASURED.contains(&name.as_str())
        };
        assert_eq!(Vec::from_iter(names.filter(|name| !is_called(name))), [""; 0]);
    }

    #[test]
    fn the_words_in_braces_are_repeated_for_each_element() {
        let values = Values { instance: 3, size: 10, element: 7, elements: 1..3, dump: b"" };
        let expected = ["ZADD", "3:z", "7", "2", "1", "m0000001", "2", "m0000002", "5"];
        assert_eq!(values.encode("ZADD $z % <width> {% m#} <half>"), request(&expected));
    }
}
