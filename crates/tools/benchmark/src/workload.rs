//! The built-in tests and their request templates.

use super::options::Load;

/// A test of redis-benchmark.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Test {
    /// What `-t` calls it.
    names: &'static [&'static str],
    /// What reports call it.
    pub(crate) title: &'static str,
    /// Its words. `@` stands for the tag of a cluster's server, `%` for the value, `#` for a score.
    request: &'static str,
}

const fn test(names: &'static [&'static str], title: &'static str, request: &'static str) -> Test {
    Test { names, title, request }
}

/// All tests, in the order in which they run.
pub(crate) static TESTS: [Test; 20] = [
    test(&["ping_inline", "ping"], INLINE, "PING"),
    test(&["ping_mbulk", "ping_bulk", "ping"], "PING_MBULK", "PING"),
    test(&["set"], "SET", "SET key@:__rand_int__ %"),
    test(&["get"], "GET", "GET key@:__rand_int__"),
    test(&["incr"], "INCR", "INCR counter@:__rand_int__"),
    test(&["lpush"], "LPUSH", "LPUSH mylist@ %"),
    test(&["rpush"], "RPUSH", "RPUSH mylist@ %"),
    test(&["lpop"], "LPOP", "LPOP mylist@"),
    test(&["rpop"], "RPOP", "RPOP mylist@"),
    test(&["sadd"], "SADD", "SADD myset@ element:__rand_int__"),
    test(&["hset"], "HSET", "HSET myhash@ element:__rand_int__ %"),
    test(&["spop"], "SPOP", "SPOP myset@"),
    test(&["zadd"], "ZADD", "ZADD myzset@ # element:__rand_int__"),
    test(&["zpopmin"], "ZPOPMIN", "ZPOPMIN myzset@"),
    test(
        &["lrange", "lrange_100", "lrange_300", "lrange_500", "lrange_600"],
        "LPUSH (needed to benchmark LRANGE)",
        "LPUSH mylist@ %",
    ),
    test(&["lrange", "lrange_100"], "LRANGE_100 (first 100 elements)", "LRANGE mylist@ 0 99"),
    test(&["lrange", "lrange_300"], "LRANGE_300 (first 300 elements)", "LRANGE mylist@ 0 299"),
    test(&["lrange", "lrange_500"], "LRANGE_500 (first 500 elements)", "LRANGE mylist@ 0 499"),
    test(&["lrange", "lrange_600"], "LRANGE_600 (first 600 elements)", "LRANGE mylist@ 0 599"),
    test(&["mset"], "MSET (10 keys)", MSET),
];

/// The only test that uses the inline protocol.
const INLINE: &str = "PING_INLINE";
const MSET: &str = "MSET key@:__rand_int__ % key@:__rand_int__ % key@:__rand_int__ % \
                    key@:__rand_int__ % key@:__rand_int__ % key@:__rand_int__ % \
                    key@:__rand_int__ % key@:__rand_int__ % key@:__rand_int__ % \
                    key@:__rand_int__ %";

/// The placeholder for a random number, which is padded to the same length.
const RANDOM: &[u8] = b"__rand_int__";
/// Characters of a tag.
pub(crate) const TAG: usize = 5;

impl Test {
    /// Whether `wanted` contains one of this test's names.
    pub(crate) fn is_among(&self, wanted: &[&str]) -> bool {
        self.names.iter().any(|name| wanted.contains(name))
    }

    /// Its request for a load.
    pub(crate) fn template(&self, load: &Load, cluster: bool) -> Template {
        if self.title == INLINE {
            return Template { bytes: b"PING\r\n".to_vec(), ..Template::default() };
        }
        let tag = if cluster { ":{tag}" } else { "" };
        let value = value(load.size);
        let score = if load.range.is_some() { "__rand_int__" } else { "0" };
        let word = |word: &str| match word {
            "%" => value.clone(),
            "#" => score.to_string(),
            _ => word.replace('@', tag),
        };
        Template::new(&self.request.split(' ').map(word).collect::<Vec<_>>())
    }
}

/// The distinct test names.
pub(crate) fn test_names() -> Vec<&'static str> {
    let mut names: Vec<&str> = Vec::new();
    for name in TESTS.iter().flat_map(|test| test.names) {
        if !names.contains(name) {
            names.push(name);
        }
    }
    names
}

/// The value that redis-benchmark stores: always the same, and nothing that compresses well.
fn value(size: usize) -> String {
    let mut state = 1234u32;
    let byte = |_| {
        state = state.wrapping_mul(1_103_515_245).wrapping_add(12_345);
        char::from(b'0' + ((state >> 16) & 63) as u8)
    };
    (0..size).map(byte).collect()
}

/// An encoded request, with the offsets of the parts that vary.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Template {
    pub(crate) bytes: Vec<u8>,
    /// Where random numbers begin.
    pub(crate) randoms: Vec<usize>,
    /// Where the characters of tags begin.
    pub(crate) tags: Vec<usize>,
}

impl Template {
    /// The request of these words.
    pub(crate) fn new<W: AsRef<[u8]>>(words: &[W]) -> Self {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        let mut tags = Vec::new();
        for word in words {
            let (filled, tag_offsets) = fill_tags(word.as_ref());
            bytes.extend_from_slice(format!("${}\r\n", filled.len()).as_bytes());
            tags.extend(tag_offsets.iter().map(|at| bytes.len() + at));
            bytes.extend_from_slice(&filled);
            bytes.extend_from_slice(b"\r\n");
        }
        let randoms: Vec<usize> = (0..bytes.len().saturating_sub(RANDOM.len() - 1))
            .filter(|at| bytes[*at..].starts_with(RANDOM))
            .collect();
        Template { bytes, randoms, tags }
    }

    /// Appends one request; the closure gives the random numbers.
    pub(crate) fn append(
        &self,
        to: &mut Vec<u8>,
        tag: Option<&[u8; TAG]>,
        mut random: Option<impl FnMut() -> u64>,
    ) {
        let start = to.len();
        to.extend_from_slice(&self.bytes);
        let request = &mut to[start..];
        if let Some(random) = &mut random {
            for at in &self.randoms {
                let mut n = random();
                for digit in request[*at..*at + RANDOM.len()].iter_mut().rev() {
                    *digit = b'0' + (n % 10) as u8;
                    n /= 10;
                }
            }
        }
        for at in tag.iter().flat_map(|_| &self.tags) {
            request[*at..*at + TAG].copy_from_slice(tag.expect("there is one: it was asked"));
        }
    }
}

/// Expands the `{tag}` placeholders in a word and returns their offsets.
fn fill_tags(word: &[u8]) -> (Vec<u8>, Vec<usize>) {
    const NAME: &[u8] = b"{tag}";
    let (mut filled, mut tag_offsets) = (Vec::with_capacity(word.len()), Vec::new());
    let mut rest = word;
    while let Some((first, behind)) = rest.split_first() {
        if let Some(behind) = rest.strip_prefix(NAME) {
            tag_offsets.push(filled.len() + 1);
            filled.extend_from_slice(b"{");
            filled.extend_from_slice(&[b'0'; TAG]);
            filled.extend_from_slice(b"}");
            rest = behind;
        } else {
            filled.push(*first);
            rest = behind;
        }
    }
    (filled, tag_offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_is_the_one_that_everybody_knows() {
        assert_eq!(value(10), "VXKeHogKgJ");
    }

    #[test]
    fn random_numbers_and_tags_are_put_in_place() {
        let words: [&[u8]; 3] = [b"SET", b"{tag}:__rand_int__:{tag}", b"__rand_int__"];
        let template = Template::new(&words);
        let mut bytes = Vec::new();
        let mut next = 40;
        let random = || {
            next += 1;
            next
        };
        template.append(&mut bytes, Some(b"abcde"), Some(random));
        let text = String::from_utf8(bytes).unwrap();
        let key = "{abcde}:000000000041:{abcde}";
        assert_eq!(text, format!("*3\r\n$3\r\nSET\r\n$28\r\n{key}\r\n$12\r\n000000000042\r\n"));
        let mut bytes = Vec::new();
        template.append(&mut bytes, None, None::<fn() -> u64>);
        assert!(String::from_utf8(bytes).unwrap().contains("__rand_int__"));
    }
}
