//! `--lru-test`: simulates a cache workload with an 80-20 key distribution.

use super::options::Options;
use super::session::{Session, lost};
use std::time::{Duration, Instant};
use wire::value::Value;

/// Pipeline depth.
const BATCH: usize = 250;
/// How steep the distribution of the keys is.
const POWER: f64 = 7.2;

/// Writes and reads until interrupted, printing the hit rate every second.
pub(super) fn load(session: &mut Session, keys: u64, options: &Options) -> Result<(), String> {
    let mut rng = Rng::new().map_err(|error| error.to_string())?;
    loop {
        let began = Instant::now();
        let (mut hits, mut misses) = (0u64, 0u64);
        while began.elapsed() < options.interval.unwrap_or(Duration::from_secs(1)) {
            for write in [true, false] {
                let connection = session.connection().map_err(lost)?;
                let names: Vec<String> = (0..BATCH).map(|_| rng.key(keys)).collect();
                let value = [(); 5].map(|()| b'A' + (rng.next() * 57.0) as u8);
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

/// A generator of random numbers from 0 to 1.
struct Rng(u64);

impl Rng {
    fn new() -> Result<Self, getrandom::Error> {
        Ok(Rng(getrandom::u64()? | 1))
    }

    /// Marsaglia's xorshift: good enough to choose keys, and quick.
    fn next(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as f64 / (1u64 << 53) as f64
    }

    /// A key, the low numbers more often than the high ones.
    fn key(&mut self, keys: u64) -> String {
        let most = keys as f64 + 1.0;
        let rank = ((most.powf(POWER) - 1.0) * self.next() + 1.0).powf(1.0 / POWER);
        format!("lru:{}", (keys + 1).saturating_sub(rank as u64))
    }
}
