//! Clients that write continuously to the primary that the Sentinels report.
//!
//! Each queries the Sentinels again after every error, as client libraries do. Each write uses a
//! unique key, so a missing key is a lost write.

use super::group;
use anyhow::{Context, Result, bail};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};
use testkit::connection::{Connection, text};
use testkit::try_until;

/// How many write at the same time.
const WRITERS: usize = 4;
/// After a write, and after an error.
const PAUSE: Duration = Duration::from_millis(1);
/// A reply that takes longer is not waited for.
const LATE: Duration = Duration::from_millis(100);

/// Clients at work.
pub(super) struct Writers {
    /// How many writes of each were acknowledged.
    written: [AtomicU64; WRITERS],
    ended: AtomicBool,
}

/// What the clients saw.
pub(super) struct Seen {
    /// The longest time in which one of them could not write.
    pub(super) gap: Duration,
    /// Keys whose writing was acknowledged.
    pub(super) keys: Vec<String>,
}

/// Writes while `action` runs; what was seen, and its result.
pub(super) fn during<T>(
    sentinels: &[u16],
    action: impl FnOnce(&Writers) -> Result<T>,
) -> Result<(Seen, T)> {
    let writers = Writers { written: Default::default(), ended: AtomicBool::new(false) };
    let writers = &writers;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..WRITERS)
            .map(|number| scope.spawn(move || writers.write(number, sentinels)))
            .collect();
        let result = action(writers);
        writers.ended.store(true, Relaxed);
        let mut all = Seen { gap: Duration::ZERO, keys: Vec::new() };
        for thread in threads {
            let Ok(seen) = thread.join() else { bail!("a writer failed") };
            all.gap = all.gap.max(seen.gap);
            all.keys.extend(seen.keys);
        }
        Ok((all, result?))
    })
}

impl Writers {
    /// Waits until each client has written so many more times.
    pub(super) fn go_on(&self, more: u64) -> Result<()> {
        let written = || self.written.iter().map(|count| count.load(Relaxed));
        let before: Vec<u64> = written().collect();
        try_until("the clients write", || {
            let all = written().zip(&before).all(|(now, before)| now >= before + more);
            Ok(all.then_some(()))
        })
    }

    fn write(&self, number: usize, sentinels: &[u16]) -> Seen {
        let mut seen = Seen { gap: Duration::ZERO, keys: Vec::new() };
        let (mut open, mut last) = (None, None);
        for count in 0_u64.. {
            if self.ended.load(Relaxed) {
                break;
            }
            let key = format!("{number}:{count}");
            let reply = match &mut open {
                None => find(sentinels).map(|connection| open.insert(connection)),
                Some(connection) => Ok(connection),
            }
            .and_then(|connection| connection.ask(&format!("SET {key} {count}")));
            if reply.is_ok_and(|reply| reply == "OK") {
                let now = Instant::now();
                seen.gap = seen.gap.max(now - last.replace(now).unwrap_or(now));
                seen.keys.push(key);
                self.written[number].fetch_add(1, Relaxed);
            } else {
                open = None;
            }
            thread::sleep(PAUSE);
        }
        // If writes never resumed, the outage lasts until the end.
        seen.gap = seen.gap.max(last.map_or(Duration::ZERO, |last| last.elapsed()));
        seen
    }
}

/// A connection to the primary that a Sentinel names, if it takes itself for one.
fn find(sentinels: &[u16]) -> Result<Connection> {
    let port = sentinels.iter().find_map(|sentinel| {
        group::ask_for_primary(&mut Connection::with_timeout(LATE, *sentinel).ok()?).ok().flatten()
    });
    let mut connection =
        Connection::with_timeout(LATE, port.context("no Sentinel knows the primary")?)?;
    match connection.call("ROLE")? {
        wire::value::Value::Array(words) if words.first().map(text) == Some("master".into()) => {
            Ok(connection)
        }
        _ => bail!("it is no primary"),
    }
}
