//! `--lru-test`: simulates a cache workload with an 80-20 key distribution.

use super::options::Options;
use super::session::{Session, lost};
use machine::Rng;
use std::time::{Duration, Instant};
use wire::value::Value;

/// Pipeline depth.
const BATCH: usize = 250;
/// How steep the distribution of the keys is.
const POWER: f64 = 7.2;

/// Writes and reads until interrupted, printing the hit rate every second.
pub(super) fn load(session: &mut Session, keys: u64, options: &Options) -> Result<(), String> {
    let mut rng = Rng::new(getrandom::u64().map_err(|error| error.to_string())?);
    loop {
        let began = Instant::now();
        let (mut hits, mut misses) = (0u64, 0u64);
        while began.elapsed() < options.interval.unwrap_or(Duration::from_secs(1)) {
            for write in [true, false] {
                let connection = session.connection().map_err(lost)?;
                let names: Vec<String> = (0..BATCH).map(|_| key(&mut rng, keys)).collect();
                let value = [(); 5].map(|()| b'A' + rng.below(57) as u8);
                let requests = names.iter().map(|key| {
                    if write {
                        vec![&b"SET"[..], key.as_bytes(), &value]
                    } else {
                        vec![&b"GET"[..], key.as_bytes()]
                    }
                });
                let requests: Vec<Vec<&[u8]>> = requests.collect();
                connection.send_all(requests.iter().map(Vec::as_slice)).map_err(lost)?;
                for _ in 0..BATCH {
                    match connection.receive().map_err(lost)? {
                        Value::Error(text) => warn!("{}", String::from_utf8_lossy(&text)),
                        _ if write => {}
                        Value::Null => misses += 1,
                        _ => hits += 1,
                    }
                }
            }
        }
        let share = |part: u64| part as f64 * 100.0 / (hits + misses).max(1) as f64;
        println!(
            "{} Gets/sec | Hits: {hits} ({:.2}%) | Misses: {misses} ({:.2}%)",
            hits + misses,
            share(hits),
            share(misses)
        );
    }
}

/// A key, the low numbers more often than the high ones.
fn key(rng: &mut Rng, keys: u64) -> String {
    let (most, fraction) = (keys as f64 + 1.0, rng.next_u64() as f64 / u64::MAX as f64);
    let rank = ((most.powf(POWER) - 1.0) * fraction + 1.0).powf(1.0 / POWER);
    format!("lru:{}", (keys + 1).saturating_sub(rank as u64))
}
