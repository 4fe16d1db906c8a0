//! `holdfast example`: the cluster tutorial's demo client. It writes consecutive numbers, reads
//! each back and prints it. It stores its progress in the cluster and retries after errors.

use crate::consistency::Error;
use client::reply::text;
use client::{ClusterClient, ConnectionOptions};
use std::time::Duration;
use wire::value::Value;

/// The key that stores the last number written.
const LAST: &[u8] = b"__last__";
/// A reply that takes longer is an error.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Between two numbers, and after an error.
const PAUSE: Duration = Duration::from_millis(100);
const END: u64 = 1_000_000_000;

/// Options of `holdfast example`.
#[derive(clap::Args, Debug)]
pub struct Options {
    /// Seed nodes, tried in order: HOST:PORT [HOST:PORT ...], or HOST PORT
    #[arg(required_unless_present = "uri")]
    nodes: Vec<String>,
    /// Do not pause between writes
    #[arg(long)]
    no_sleep: bool,
    /// Stop after writing this many numbers
    #[arg(long)]
    count: Option<u64>,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// Runs until interrupted or until `--count` is reached.
pub fn run(options: &Options) -> Result<(), Error> {
    let seeds = crate::consistency::seeds(&options.nodes, &options.connection)?;
    let mut client = ClusterClient::new(seeds, options.connection.connector(TIMEOUT)?);
    // Other errors may pass, and are retried as in the tutorial's program.
    if let Err(error) = client.refresh()
        && error.is_authentication()
    {
        return Err(error.with_advice("-a").into());
    }
    let mut last = loop {
        match last(&mut client) {
            Ok(last) => break last,
            Err(error) => complain(&error),
        }
    };
    let end = options.count.map_or(END, |count| last.saturating_add(count).min(END));
    while last < end {
        match write(&mut client, last + 1) {
            Ok(read) => {
                println!("{read}");
                last += 1;
                if !options.no_sleep {
                    std::thread::sleep(PAUSE);
                }
            }
            // Retry the same number, so that none is skipped.
            Err(error) => complain(&error),
        }
    }
    Ok(())
}

fn complain(error: &str) {
    println!("error {error}");
    std::thread::sleep(PAUSE);
}

fn last(client: &mut ClusterClient) -> Result<u64, String> {
    match client.query(LAST, &[b"GET", LAST]).map_err(|error| error.cause())? {
        Value::Null => Ok(0),
        other => text(&other)
            .and_then(|digits| digits.parse().ok())
            .ok_or("__last__ is not a number".into()),
    }
}

fn write(client: &mut ClusterClient, number: u64) -> Result<String, String> {
    let (key, number) = (format!("foo{number}").into_bytes(), number.to_string());
    let mut query = |words: &[&[u8]]| client.query(words[1], words).map_err(|error| error.cause());
    query(&[b"SET", &key, number.as_bytes()])?;
    let read = text(&query(&[b"GET", &key])?).ok_or("the key that was just written is missing")?;
    query(&[b"SET", LAST, number.as_bytes()])?;
    Ok(read)
}
