//! Tests through the crate's public interface, and what they share.

mod aggregations;
mod bad_input;
mod cluster;
mod definitions;
mod queries;
mod replies;
mod scans;

use wire::reply::{Protocol, Reply};

use crate::{Budget, Definition, Document, Error, HashFields, Index};

const STEPS: u64 = 1 << 32;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % bound as u64) as usize
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

/// Splits at spaces. `␣` stands for a space within an argument.
fn split(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(|arg| arg.replace('␣', " ").into_bytes()).collect()
}

fn slices(args: &[Vec<u8>]) -> Vec<&[u8]> {
    args.iter().map(Vec::as_slice).collect()
}

fn define(line: &str) -> Result<Definition, Error> {
    Definition::parse(&slices(&split(&format!("idx {line}"))))
}

fn create(line: &str) -> Index {
    Index::new(define(line).unwrap(), [7; 16])
}

fn hash(pairs: &[(&str, &str)]) -> Document {
    let pairs = pairs.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
    Document::Hash(HashFields::new(pairs))
}

fn json(text: &str) -> Document {
    Document::Json(json::Document::parse(text.as_bytes()).unwrap())
}

/// Creates an index whose documents have the keys `a`, `b` and so on.
fn filled(line: &str, documents: impl IntoIterator<Item = Document>) -> Index {
    let mut index = create(line);
    for (key, document) in (b'a'..).zip(documents) {
        index.put(&[key], document, None);
    }
    index
}

fn floats(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

fn command(query: &str, options: &str) -> Vec<Vec<u8>> {
    [vec![query.into()], split(options)].concat()
}

/// Returns the reply that `write` makes in a readable form, or the error with a leading `-`.
fn render(protocol: Protocol, write: impl FnOnce(&mut Reply<'_>) -> Result<(), Error>) -> String {
    let mut encoded = Vec::new();
    if let Err(error) = write(&mut Reply::new(&mut encoded, protocol)) {
        return format!("-{error}");
    }
    let mut rest = &encoded[..];
    let rendered = render_value(&mut rest);
    assert!(rest.is_empty(), "bytes follow the reply {rendered}");
    rendered
}

fn render_value(rest: &mut &[u8]) -> String {
    let end = rest.iter().position(|&byte| byte == b'\r').unwrap();
    let line = String::from_utf8_lossy(&rest[..end]).into_owned();
    *rest = &rest[end + 2..];
    let (kind, text) = line.split_at(1);
    let mut items = |per_entry: usize| {
        let count = text.parse::<usize>().unwrap() * per_entry;
        (0..count).map(|_| render_value(rest)).collect::<Vec<_>>().join(" ")
    };
    match (kind, text) {
        ("_", _) | ("$", "-1") => "nil".into(),
        ("*" | "~", _) => format!("[{}]", items(1)),
        ("%", _) => format!("{{{}}}", items(2)),
        ("$", _) => {
            let bulk = rest.split_off(..text.parse::<usize>().unwrap() + 2).unwrap();
            String::from_utf8_lossy(&bulk[..bulk.len() - 2]).into_owned()
        }
        ("+", _) => text.into(),
        _ => line.clone(),
    }
}

fn search_args(index: &Index, args: &[Vec<u8>]) -> String {
    render(Protocol::Resp2, |reply| index.search(&slices(args), &mut Budget::new(STEPS), reply))
}

fn search(index: &Index, query: &str, options: &str) -> String {
    search_args(index, &command(query, options))
}

fn aggregate(index: &Index, query: &str, options: &str) -> String {
    let args = command(query, options);
    render(Protocol::Resp2, |reply| {
        index.aggregate(&slices(&args), &mut Budget::new(STEPS), reply).map(|_| ())
    })
}

/// Returns the keys of all matches, sorted and separated by spaces.
fn keys_of(index: &Index, mut args: Vec<Vec<u8>>) -> String {
    args.extend(split("NOCONTENT LIMIT 0 100000"));
    let reply = search_args(index, &args);
    let Some(list) = reply.strip_prefix("[:") else { return reply };
    let mut keys: Vec<_> = list.trim_end_matches(']').split(' ').collect();
    assert_eq!(keys.remove(0), keys.len().to_string());
    keys.sort_unstable();
    keys.join(" ")
}

/// Checks the matches of each query.
#[track_caller]
fn check(index: &Index, options: &str, cases: &[(&str, &str)]) {
    for (query, expected) in cases {
        assert_eq!(keys_of(index, command(query, options)), *expected, "{query}");
    }
}
