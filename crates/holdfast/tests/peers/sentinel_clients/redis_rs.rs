//! What `programs/counting.js` does, in Rust with the crate `redis`. It subscribes to nothing: a
//! subscription of this library ends with its connection.

use redis::Commands;
use redis::sentinel::{SentinelClient, SentinelServerType};
use std::sync::mpsc::Sender;
use std::thread;
use std::time::{Duration, Instant};

/// The number of writes per line of metrics.
const BEAT: i64 = 20;

/// Increments a counter through the Sentinels at these ports until the receiver is dropped.
pub(super) fn count(ports: &[u16], told: &Sender<String>) {
    let sentinels = ports.iter().map(|port| format!("redis://127.0.0.1:{port}")).collect();
    let name = "db".to_owned();
    let client = SentinelClient::build(sentinels, name, None, SentinelServerType::Master);
    let mut client = client.expect("addresses");
    let mut connection = None;
    let (mut writes, mut counter, mut lost) = (0, 0, 0);
    let (mut longest, mut last) = (Duration::ZERO, Instant::now());
    loop {
        let ready = connection.take().map_or_else(|| client.get_connection(), Ok);
        let raised = ready.and_then(|mut ready| {
            let raised: i64 = ready.incr("redis-rs", 1)?;
            connection = Some(ready);
            Ok(raised)
        });
        if let Ok(raised) = raised {
            // A counter that has not increased has lost an acknowledged write.
            lost += (counter - raised + 1).max(0);
            (writes, counter) = (writes + 1, raised);
            (longest, last) = (longest.max(last.elapsed()), Instant::now());
        }
        let longest = longest.as_millis();
        let metrics = format!(
            "{{\"writes\":{writes},\"counter\":{counter},\"lost\":{lost},\"longest_ms\":{longest}}}"
        );
        if writes % BEAT == 0 && told.send(metrics).is_err() {
            return;
        }
        thread::park_timeout(Duration::from_millis(1));
    }
}
