//! The workload of the migration tests, and a comparison of data that any version supports.

use std::collections::{BTreeMap, BTreeSet};
use testkit::client::{Client, items, show};
use testkit::{Program, Server};
use wire::value::Value;

const WORKLOAD: &str = include_str!("workload.txt");

/// Runs the workload on keys that begin with `prefix`. Returns the commands that succeeded.
pub(super) fn write(server: &Server, prefix: &str) -> BTreeSet<String> {
    let (mut client, mut used) = (server.client(), BTreeSet::new());
    let prefix = format!("{{tag}}{prefix}:");
    for line in WORKLOAD.lines().filter(|line| !line.starts_with('#')) {
        let words = line.trim_start_matches('?').split(' ').map(|word| match word {
            "DUMP" => bytes(&client.ask(&["DUMP", &format!("{prefix}s1")])),
            _ => word.replace('@', &prefix).replace("\\s", " ").replace("\\n", "\n").into_bytes(),
        });
        let words: Vec<Vec<u8>> = words.collect();
        match client.ask(&words) {
            Value::Error(_) if line.starts_with('?') => {}
            Value::Error(error) => panic!("{}: {line}: {}", server.name, error.escape_ascii()),
            _ => used.extend([1, 2].map(|len| show(&Value::Bulk(words[..len].join(&b'|'))))),
        }
    }
    used
}

fn bytes(value: &Value) -> Vec<u8> {
    value.as_bytes().expect("a string").to_vec()
}

/// Asserts that both servers have the same data, as far as the older one can report it.
#[track_caller]
pub(super) fn assert_same(one: &Server, other: &Server) {
    let programs = [one, other].map(|server| server.options.program);
    let is_old = programs.contains(&Program::Redis62);
    let [left, right] = [one, other].map(|server| contents(server, is_old));
    assert!(left.len() > 40, "{} has {} keys", one.name, left.len());
    let keys: BTreeSet<&String> = left.keys().chain(right.keys()).collect();
    for key in keys {
        assert_eq!(left.get(key), right.get(key), "{key} on {} and {}", one.name, other.name);
    }
}

/// Every key's value and expiry, and the function libraries.
fn contents(server: &Server, is_old: bool) -> BTreeMap<String, String> {
    let (mut client, mut all) = (server.client(), BTreeMap::new());
    client.line("READONLY");
    for db in [0, 3, 4, 5] {
        if client.line(&format!("SELECT {db}")) != "+OK" {
            continue;
        }
        for key in items(client.ask(&["KEYS", "*"])).iter().map(show) {
            let expiry = if is_old {
                client.integer(&format!("PTTL {key}")).signum()
            } else {
                client.integer(&format!("PEXPIRETIME {key}"))
            };
            all.insert(format!("{db} {key}"), format!("{} {expiry}", value(&mut client, &key)));
        }
    }
    if !is_old {
        all.insert("functions".into(), client.line("FUNCTION LIST"));
    }
    all
}

fn value(client: &mut Client, key: &str) -> String {
    let sorted = |value| items(value).iter().map(show).collect::<BTreeSet<String>>();
    match client.line(&format!("TYPE {key}")).as_str() {
        "+string" => bytes(&client.ask(&["GET", key])).escape_ascii().to_string(),
        "+list" => client.line(&format!("LRANGE {key} 0 -1")),
        "+set" => format!("{:?}", sorted(client.ask(&["SMEMBERS", key]))),
        "+zset" => {
            // Versions print different digits for the same score.
            let words = items(client.ask(&["ZRANGE", key, "0", "-1", "WITHSCORES"]));
            let pair = |pair: &[Value]| (show(&pair[0]), show(&pair[1]).parse::<f64>());
            format!("{:?}", words.chunks(2).map(pair).collect::<Vec<_>>())
        }
        "+hash" => {
            let fields = sorted(client.ask(&["HKEYS", key])).into_iter().map(|field| {
                let expiry = match client.line(&format!("HPEXPIRETIME {key} FIELDS 1 {field}")) {
                    error if error.starts_with("-ERR unknown command") => String::from("[:-1]"),
                    expiry => expiry,
                };
                format!("{field} {} {expiry};", client.line(&format!("HGET {key} {field}")))
            });
            fields.collect()
        }
        _ => stream(client, key),
    }
}

fn stream(client: &mut Client, key: &str) -> String {
    let mut text = client.line(&format!("XRANGE {key} - +"));
    let info = items(client.ask(&["XINFO", "STREAM", key]));
    text.extend(
        info.chunks(2)
            .filter(|pair| show(&pair[0]) == "last-generated-id")
            .map(|pair| show(&pair[1])),
    );
    for group in items(client.ask(&["XINFO", "GROUPS", key])).into_iter().map(items) {
        // The name, the numbers of consumers and pending entries, and the last delivered ID.
        text.extend(group[..8].iter().map(show));
        for entry in items(client.ask(&["XPENDING", key, &show(&group[1]), "-", "+", "99"])) {
            let entry = items(entry);
            text.extend([0, 1, 3].map(|index| show(&entry[index]) + " "));
        }
    }
    text
}
