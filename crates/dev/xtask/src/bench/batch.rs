//! A pipeline of commands in which only the keys change between sends.
//!
//! Building requests must cost almost nothing: a batch is encoded once, and before each send only
//! the digits of each key are overwritten.

use super::options::Operation;

/// `key:` and twelve digits.
const KEY_BYTES: usize = 16;

/// One connection's pipeline.
pub(crate) struct Batch {
    bytes: Vec<u8>,
    /// Where the digits of each key begin.
    digits_at: Vec<usize>,
}

impl Batch {
    /// Encodes `depth` commands, all on key 0 until [`Self::draw`]. `client` staggers the writes of
    /// a mixed load.
    pub(crate) fn new(operation: Operation, depth: usize, value: &[u8], client: usize) -> Self {
        let (mut bytes, mut digits_at) = (Vec::new(), Vec::new());
        for number in client..client + depth {
            let (name, rest): (&str, &[&[u8]]) = match operation {
                Operation::Set => ("SET", &[value]),
                Operation::Mixed if number % 4 == 0 => ("SET", &[value, b"EX", b"60"]),
                Operation::Get | Operation::Mixed => ("GET", &[]),
            };
            bytes.extend(
                format!("*{}\r\n$3\r\n{name}\r\n${KEY_BYTES}\r\nkey:", rest.len() + 2).bytes(),
            );
            digits_at.push(bytes.len());
            bytes.extend_from_slice(b"000000000000\r\n");
            bytes.extend(rest.iter().flat_map(|argument| bulk(argument)));
        }
        Self { bytes, digits_at }
    }

    /// Ends the pipeline with commands such as `WAIT 1 0`.
    pub(crate) fn append_wait(&mut self, lines: &[&str]) {
        self.bytes.extend(testkit::client::requests(lines.iter().copied()));
    }

    /// Gives every command its next key.
    pub(crate) fn draw(&mut self, keys: &mut Keys) {
        for &at in &self.digits_at {
            let (high, low) = keys.draw();
            // Keys below 10^8: the first four digits stay zero.
            self.bytes[at + 4..at + 8].copy_from_slice(&high);
            self.bytes[at + 8..at + 12].copy_from_slice(&low);
        }
    }

    /// The encoded pipeline.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

fn bulk(value: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", value.len()).as_bytes(), value, b"\r\n"].concat()
}

/// The reply to one command once every key is loaded with this value. In a mixed load it is that of
/// a SET, which has the length of a miss.
pub(crate) fn expected_reply(operation: Operation, value: &[u8]) -> Vec<u8> {
    match operation {
        Operation::Set | Operation::Mixed => b"+OK\r\n".to_vec(),
        Operation::Get => bulk(value),
    }
}

/// The value all keys get: printable, without a pattern that an encoder could shorten.
pub(crate) fn value(size: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15;
    (0..size).map(|_| b'!' + (next(&mut state) >> 33) as u8 % 90).collect()
}

/// The key generator of a run.
pub(crate) struct Keys {
    order: Order,
    count: u64,
    quads: Vec<[u8; 4]>,
}

enum Order {
    /// Uniformly random keys.
    Random { state: u64 },
    /// Each key once, in scattered order.
    Each { position: u64 },
}

impl Keys {
    /// Draws uniformly from `count` keys.
    pub(crate) fn random(count: u64, seed: u64) -> Self {
        Self::new(count, Order::Random { state: seed })
    }

    /// Goes through all `count` keys in a scattered order, then begins again.
    pub(crate) fn each(count: u64) -> Self {
        Self::new(count, Order::Each { position: 0 })
    }

    fn new(count: u64, order: Order) -> Self {
        assert!((1..100_000_000).contains(&count), "between 1 and 10^8 keys");
        let quad = |n: u32| {
            let digit = |unit: u32| b'0' + (n / unit % 10) as u8;
            [digit(1000), digit(100), digit(10), digit(1)]
        };
        Self { order, count, quads: (0..10_000).map(quad).collect() }
    }

    /// The last eight digits of the next key, in two halves.
    fn draw(&mut self) -> ([u8; 4], [u8; 4]) {
        let key = match &mut self.order {
            Order::Random { state } => below(state, self.count),
            Order::Each { position } => {
                // A prime above every count: the multiples of it, modulo the count, are all keys.
                let key = *position % self.count * 2_654_435_761 % self.count;
                *position += 1;
                key
            }
        };
        (self.quads[(key / 10_000) as usize], self.quads[(key % 10_000) as usize])
    }
}

/// A random number below `end`.
pub(crate) fn below(state: &mut u64, end: u64) -> u64 {
    ((u128::from(next(state)) * u128::from(end)) >> 64) as u64
}

/// SplitMix64: it takes about a nanosecond per number, and accepts any seed.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_key_comes_once() {
        let mut keys = Keys::each(10_007);
        let drawn: BTreeSet<_> = (0..10_007).map(|_| keys.draw()).collect();
        assert_eq!(drawn.len(), 10_007);
    }

    #[test]
    fn a_batch_encodes_commands_with_generated_keys() {
        let mut batch = Batch::new(Operation::Set, 2, b"xy", 0);
        batch.draw(&mut Keys::each(1));
        let one = "*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$2\r\nxy\r\n";
        assert_eq!(batch.bytes(), one.repeat(2).as_bytes());
    }

    #[test]
    fn drawing_keys_leaves_a_final_wait_intact() {
        let mut batch = Batch::new(Operation::Set, 2, b"", 0);
        batch.append_wait(&["WAIT 1 0"]);
        batch.draw(&mut Keys::random(1_000_000, 1));
        assert!(batch.bytes().ends_with(&testkit::client::requests(["WAIT 1 0"])));
    }
}
