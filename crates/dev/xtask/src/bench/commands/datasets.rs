//! The keys and scripts that the calls of `--commands` use.

use super::calls::{Call, Values};
use crate::bench::measure::send_encoded;
use anyhow::{Result, bail};
use testkit::client::request;
use testkit::connection::Connection;
use wire::value::Value;

/// The elements that one request adds.
const BATCH: u64 = 500;
const SCRIPT: &str = "return redis.call('lrange', KEYS[1], 0, 99)";
const LIBRARY: &str = "#!lua name=bench
    redis.register_function{function_name='head', flags={'no-writes'}, callback=function(keys)
        return redis.call('lrange', keys[1], 0, 99)
    end}";
const ADD_ENTRY: &str = "%-1 sensor 1234 reading m#";

/// How a key gets its elements.
enum Fill {
    Once(&'static str),
    /// The command runs for each batch of elements.
    Batches(&'static str),
    /// The command runs for each element.
    Entries,
}

const DATASETS: [(&str, Fill); 20] = [
    ("$string", Fill::Once("SET $string <text>")),
    ("$twin", Fill::Once("SET $twin <text>")),
    ("$number", Fill::Once("SET $number 1")),
    ("$keys", Fill::Batches("MSET {$keys:# value:#}")),
    ("$list", Fill::Batches("RPUSH $list {m#}")),
    ("$numbers", Fill::Batches("LPUSH $numbers {%}")),
    ("$set", Fill::Batches("SADD $set {m%}")),
    ("$overlap", Fill::Batches("SADD $overlap {m^}")),
    ("$zset", Fill::Batches("ZADD $zset {% m%}")),
    ("$ranking", Fill::Batches("ZADD $ranking {% m^}")),
    ("$lex", Fill::Batches("ZADD $lex {0 m#}")),
    ("$hash", Fill::Batches("HSET $hash {m# %}")),
    ("$ttls", Fill::Batches("HSETEX $ttls EX 9999 FIELDS <width> {m# %}")),
    ("$geo", Fill::Batches("GEOADD $geo {<place> <other-place> m#}")),
    ("$hll", Fill::Batches("PFADD $hll {m%}")),
    ("$visitors", Fill::Batches("PFADD $visitors {m^}")),
    ("$stream", Fill::Entries),
    ("$stream", Fill::Once("XGROUP CREATE $stream fresh 0")),
    ("$stream", Fill::Once("XGROUP CREATE $stream busy 0")),
    ("$stream", Fill::Once("XREADGROUP GROUP busy worker STREAMS $stream >")),
];

pub(super) fn load_scripts(client: &mut Connection) -> Result<()> {
    send_encoded(
        client,
        &[request(&["SCRIPT", "LOAD", SCRIPT]), request(&["FUNCTION", "LOAD", LIBRARY])],
    )
}

/// Replaces all keys with those that a call names. Returns the dump of its last key, if it needs
/// one.
pub(super) fn load(
    client: &mut Connection,
    call: &Call,
    size: u64,
    instances: u64,
) -> Result<Vec<u8>> {
    let is_named = |key: &str| call.text().split([' ', ':', '{']).any(|word| word == key);
    let datasets = Vec::from_iter(DATASETS.iter().filter(|(key, _)| is_named(key)));
    let mut requests = vec![request(&["FLUSHALL", "SYNC"])];
    for instance in 0..instances {
        let values = |element, elements| Values { instance, size, element, elements, dump: &[] };
        for (key, fill) in &datasets {
            match fill {
                Fill::Once(command) => requests.push(values(0, 0..0).encode(command)),
                Fill::Batches(command) => {
                    let batch = |first| values(0, first..size.min(first + BATCH)).encode(command);
                    requests.extend((0..size).step_by(BATCH as usize).map(batch));
                }
                Fill::Entries => {
                    let command = format!("XADD {key} {ADD_ENTRY}");
                    requests.extend((0..size).map(|entry| values(entry, 0..0).encode(&command)));
                }
            }
        }
    }
    send_encoded(client, &requests)?;
    let Some((key, _)) = datasets.last().filter(|_| call.text().contains("<dump>")) else {
        return Ok(Vec::new());
    };
    match client.call(&format!("DUMP {}", key.replace('$', "0:")))? {
        Value::Bulk(dump) => Ok(dump.to_vec()),
        reply => bail!("DUMP has returned {reply:?}"),
    }
}
