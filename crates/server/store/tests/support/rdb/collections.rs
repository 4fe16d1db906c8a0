//! Fixtures for the tests in the modules named `rdb::collections`.

use crate::support::harness::{Store, entries};
use store::keyspace::Keyspace;

/// Commands that create a value of every encoding, and at the thresholds between encodings.
pub(crate) fn commands() -> Vec<Vec<Vec<u8>>> {
    let mut commands = Commands::default();
    let numbers = |count: i64, step: i64| (0..count).map(move |n| (n * step - 7).to_string());
    for (name, step) in [("small", 1), ("middle", 70_000), ("wide", 1 << 40)] {
        for count in [1, 3, 127, 128, 129, 511, 512, 513, 2000] {
            let (key, numbers) = (format!("{name}:{count}"), || numbers(count, step));
            commands.add("RPUSH", &format!("list:{key}"), numbers());
            commands.add("SADD", &format!("set:{key}"), numbers());
            commands.add("SADD", &format!("mixed:{key}"), numbers().chain(["x".to_owned()]));
            let pairs = numbers().flat_map(|n| [format!("f{n}"), n]);
            commands.add("HSET", &format!("hash:{key}"), pairs);
            let pairs = numbers().flat_map(|n| [n.clone(), format!("m{n}")]);
            commands.add("ZADD", &format!("zset:{key}"), pairs);
        }
    }
    for len in [0, 1, 20, 21, 63, 64, 65, 300, 4095, 4096, 5000, 9000, 20_000, 70_000, 200_000] {
        let same = |n: u8| vec![b'a' + n; len];
        let noise = |n: u8| [crate::support::rdb::noise(u64::from(n), len), vec![n]].concat();
        for (name, texts) in [
            ("same", (0..5).map(same).collect::<Vec<_>>()),
            ("noise", (0..if len < 9000 { 9 } else { 2 }).map(noise).collect()),
        ] {
            let key = format!("{name}:{len}");
            commands.add("RPUSH", &format!("list:{key}"), texts.iter());
            commands.add("SADD", &format!("set:{key}"), texts.iter());
            let pairs = texts.iter().flat_map(|text| [&text[..], &b"7"[..]]);
            commands.add("HSET", &format!("hash:{key}"), pairs);
            let pairs = (0u8..).zip(&texts).flat_map(|(n, text)| [vec![b'f', n], text.clone()]);
            commands.add("HSET", &format!("value:{key}"), pairs);
            let pairs = texts.iter().flat_map(|text| [&b"0.1"[..], text]);
            commands.add("ZADD", &format!("zset:{key}"), pairs);
        }
    }
    let scores = ["inf", "-inf", "-0", "1.5", "1e-9", "-1e300", "3.3333333333333333333", "17"];
    let pairs = scores.iter().flat_map(|score| [score.to_string(), format!("of {score}")]);
    commands.add("ZADD", "scores", pairs.clone());
    let more = (0..300).flat_map(|n| [format!("{}", f64::from(n) / 7.0), format!("m{n}")]);
    commands.add("ZADD", "more scores", pairs.chain(more));
    let expiring = ["list:small:3", "set:wide:512", "hash:same:64", "zset:small:2000"];
    for (n, key) in expiring.iter().enumerate() {
        commands.add("PEXPIREAT", key, [(7_000_000_000_123 + n).to_string()]);
    }
    commands.0
}

#[derive(Default)]
pub(crate) struct Commands(Vec<Vec<Vec<u8>>>);

impl Commands {
    pub(crate) fn add<T: AsRef<[u8]>>(
        &mut self,
        name: &str,
        key: &str,
        args: impl IntoIterator<Item = T>,
    ) {
        let mut command = vec![name.as_bytes().to_vec(), key.as_bytes().to_vec()];
        command.extend(args.into_iter().map(|arg| arg.as_ref().to_vec()));
        self.0.push(command);
    }
}

/// A store with what [`commands`] make.
pub(crate) fn filled() -> Store {
    let mut store = Store::new(false);
    for command in commands() {
        let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let reply = store.run(&words).reply;
        assert!(reply.starts_with(b":"), "{}", reply.escape_ascii());
    }
    store
}

/// Keys with their types and encodings.
pub(crate) fn encodings(keyspace: &Keyspace) -> Vec<(String, &'static str)> {
    let mut found = vec![];
    for entry in entries(keyspace, 0) {
        let key = String::from_utf8_lossy(entry.key()).into_owned();
        found.push((key, store::command::encoding_name(entry)));
    }
    found.sort();
    found
}
