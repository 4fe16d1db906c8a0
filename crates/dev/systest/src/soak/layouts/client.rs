//! A client that writes to the primary that the Sentinels report. It reconnects every second, like
//! a short-lived program.

use super::deployment::{Deployment, NAME, SENTINEL, SERVER, connect};
use crate::lan::Host;
use crate::soak::count_missing;
use anyhow::{Result, anyhow, bail, ensure};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use testkit::connection::{Connection, text};
use testkit::try_until;
use wire::value::Value;

/// Between two writes, and after an error.
const PAUSE: Duration = Duration::from_millis(20);
/// How long it stays connected.
const VISIT: Duration = Duration::from_secs(1);

/// One at work.
pub(super) struct Client {
    ended: Arc<AtomicBool>,
    thread: JoinHandle<Result<Seen>>,
}

/// When writes were acknowledged; their keys are their numbers.
pub(super) struct Seen(Vec<(Instant, usize)>);

impl Client {
    /// Begins to write from the fourth host.
    pub(super) fn begin(deployment: &Deployment) -> Result<Self> {
        let (ended, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let place = |host: &Host, port| format!("{}:{port}", deployment.lan.address(*host));
        let sentinels: Vec<String> =
            deployment.layout.sentinels.iter().map(|host| place(host, SENTINEL)).collect();
        let only = place(&deployment.layout.servers[0], SERVER);
        let (lan, end, count) =
            (Arc::clone(&deployment.lan), Arc::clone(&ended), Arc::clone(&written));
        let thread = thread::spawn(move || {
            lan.inside(Host::D, || {
                let mut seen = Seen(Vec::new());
                let (mut open, mut since) = (None, Instant::now());
                for number in 0.. {
                    if since.elapsed() > VISIT {
                        (open, since) = (None, Instant::now());
                    }
                    if end.load(Relaxed) {
                        break;
                    }
                    match write(&mut open, (&sentinels, &only), number) {
                        Ok(()) => {
                            seen.0.push((Instant::now(), number));
                            count.fetch_add(1, Relaxed);
                        }
                        Err(_) => open = None,
                    }
                    thread::sleep(PAUSE);
                }
                Ok(seen)
            })
        });
        try_until("the client writes", || Ok((written.load(Relaxed) > 20).then_some(())))?;
        Ok(Client { ended, thread })
    }

    /// Ends it.
    pub(super) fn end(self) -> Result<Seen> {
        self.ended.store(true, Relaxed);
        self.thread.join().map_err(|_| anyhow!("the client panicked"))?
    }
}

fn write(
    open: &mut Option<Connection>,
    (sentinels, only): (&[String], &str),
    number: usize,
) -> Result<()> {
    let connection = match open {
        Some(connection) => connection,
        None if sentinels.is_empty() => open.insert(connect(only)?),
        None => open.insert(find(sentinels)?),
    };
    let said = connection.ask(&format!("SET {number} {number}"))?;
    ensure!(said == "OK", "{said}");
    Ok(())
}

/// Connects to the primary from the first Sentinel that reports one.
fn find(sentinels: &[String]) -> Result<Connection> {
    for sentinel in sentinels {
        let line = format!("SENTINEL GET-MASTER-ADDR-BY-NAME {NAME}");
        let named = connect(sentinel).and_then(|mut connection| connection.call(&line));
        let Ok(Value::Array(place)) = named else { continue };
        let address = place.iter().map(text).collect::<Vec<_>>().join(":");
        let Ok(mut connection) = connect(&address) else { continue };
        if connection.info("role")? == "master" {
            return Ok(connection);
        }
    }
    bail!("no Sentinel knows a primary")
}

impl Seen {
    /// Whether there was a write in this time.
    pub(super) fn wrote(&self, from: Instant, to: Instant) -> bool {
        self.0.iter().any(|(at, _)| *at > from && *at <= to)
    }

    /// How many writes are missing at this server.
    pub(super) fn lost(&self, primary: &mut Connection) -> Result<usize> {
        count_missing(primary, &self.0.iter().map(|(_, key)| key.to_string()).collect::<Vec<_>>())
    }

    /// The longest time without a write.
    pub(super) fn gap(&self, from: Instant, to: Instant) -> Duration {
        let times = self.0.iter().map(|(at, _)| *at).filter(|at| *at > from && *at < to);
        let times: Vec<Instant> = [from].into_iter().chain(times).chain([to]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}
