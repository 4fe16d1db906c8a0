//! A restore of six hours of log from a bucket with a latency.

use super::{Bench, at, connect};
use anyhow::{Context, Result, ensure};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::bucket::{Bucket, LOCATION};
use testkit::client::request;

/// `--follow` writes a segment every 500 ms, and here each millisecond has a write.
const SEGMENT_MS: u64 = 500;
const SEGMENTS: u64 = 6 * 3600 * 1000 / SEGMENT_MS;
const KEYS: u64 = 1_000_000;
const LATENCY: Duration = Duration::from_millis(30);

/// Continues a real log with the segments that `--follow` would write.
fn extend_log(log: &Path) -> Result<()> {
    let names = std::fs::read_dir(log)?.flatten().map(|entry| entry.path());
    let last = names.filter(|path| path.extension() == Some("gz".as_ref())).max();
    let mut line = String::new();
    BufReader::new(GzDecoder::new(File::open(last.context("no segment")?)?))
        .read_line(&mut line)?;
    let mut header: Value = serde_json::from_str(&line)?;
    let (first, end) =
        header["number"].as_u64().zip(header["end"].as_u64()).context("no header")?;
    for index in 1..=SEGMENTS {
        let (number, end) = (first + index, end + index * SEGMENT_MS);
        (header["number"], header["end"], header["latest"]) =
            (json!(number), json!(end), json!(end));
        let mut bytes = format!("{header}\n").into_bytes();
        for time in end - SEGMENT_MS + 1..=end {
            let value = format!("{:016x}", time.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(4);
            bytes.extend(request(&["@", &time.to_string(), "0"]));
            bytes.extend(request(&["SET", &format!("key:{}", time % KEYS), &value]));
        }
        let file = File::create(log.join(format!("{number:012}.gz")))?;
        let mut file = GzEncoder::new(file, Compression::fast());
        file.write_all(&bytes)?;
        file.finish()?;
    }
    Ok(())
}

impl Bench {
    pub(super) fn long_log(&mut self) -> Result<()> {
        let (source, target) = (self.program.start()?, self.program.start()?);
        let mut follower = self.spawn(&["backup", "create", "--follow", &at(&source), "bucket"]);
        follower.wait_for_log("Saved")?;
        follower.kill();
        extend_log(&self.dir.path("bucket/log"))?;
        let bucket = Bucket::start(self.dir.path("bucket"))?;
        bucket.hook.get_or_init(|| Box::new(|_, _| std::thread::sleep(LATENCY)));
        let mut command = Command::new(&self.program.command[0]);
        bucket.configure(command.args(["backup", "restore", LOCATION, &at(&target)]));
        let (began, mut tool) = (Instant::now(), self.dir.spawn(command));
        let step = "restore, six hours of log from a bucket";
        self.measure((step, began), tool.id(), || Ok(tool.exit_status().is_some()))?;
        ensure!(tool.wait().success(), "{}", self.dir.log());
        ensure!(connect(&target)?.query("DBSIZE")? == KEYS.to_string(), "keys are missing");
        Ok(())
    }
}
