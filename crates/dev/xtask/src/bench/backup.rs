//! `--backup`: the speed and memory of `holdfast backup` and `holdfast mirror`.

mod long_log;
mod rolling_restart;

use super::options::Options;
use super::{peers, report};
use anyhow::{Result, ensure};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};
use testkit::client::request;
use testkit::connection::Connection;
use testkit::measured::CommandLine;
use testkit::{Process, Server, TestDir, cores};

const KEYS: usize = 10_000_000;
const WRITES: usize = 8_000_000;
/// Per second. The source alone is faster, and would disconnect a mirror that falls behind.
const MIRROR_RATE: f64 = 400_000.0;
const PIPELINE: usize = 1000;
const TIME_LIMIT: Duration = Duration::from_secs(600);

struct Bench {
    program: CommandLine,
    dir: TestDir,
    table: Vec<Vec<String>>,
}

/// Prints the time of each step, and the tool's peak of anonymous memory.
pub(crate) fn run(options: &Options) -> Result<()> {
    let program = peers::ours(options)?.with("--enable-debug-command yes");
    let table = vec![["step", "seconds", "MB"].map(String::from).to_vec()];
    let mut bench = Bench { program, dir: TestDir::new(), table };
    type Step = fn(&mut Bench) -> Result<()>;
    let steps: [(&str, Step); 5] = [
        ("keys", Bench::many_keys),
        ("values", Bench::large_values),
        ("mirror", Bench::mirror),
        ("log", Bench::long_log),
        ("restart", Bench::rolling_restart),
    ];
    let mut steps = steps.iter().filter(|(name, _)| name.contains(&options.only));
    cores::on_all_cores(|| steps.try_for_each(|(_, step)| step(&mut bench)))?;
    ensure!(bench.table.len() > 1, "--only takes keys, values, mirror, log or restart");
    report::table(&bench.table);
    Ok(())
}

fn at(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

fn connect(server: &Server) -> Result<Connection> {
    Connection::with_timeout(TIME_LIMIT, server.port)
}

/// Sends `count` commands with a number in them, at most `rate` per second.
fn fill(
    server: &Server,
    (count, rate): (usize, f64),
    command: impl Fn(&[u8]) -> Vec<u8>,
) -> Result<()> {
    let (mut connection, began) = (connect(server)?, Instant::now());
    for first in (0..count).step_by(PIPELINE) {
        sleep(Duration::from_secs_f64(first as f64 / rate).saturating_sub(began.elapsed()));
        let numbers = (first..first + PIPELINE).map(|n| command(n.to_string().as_bytes()));
        connection.write_bytes(&numbers.collect::<Vec<_>>().concat())?;
        (0..PIPELINE).try_for_each(|_| connection.raw_reply().map(drop))?;
    }
    Ok(())
}

/// Bytes that do not compress.
fn noise(len: usize) -> Vec<u8> {
    let byte = |n: usize| (n.wrapping_mul(n).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as u8;
    (0..len).map(byte).collect()
}

fn set_large_string(server: &Server, megabytes: usize) -> Result<()> {
    let (value, mut connection) = (noise(megabytes * 1_000_000), connect(server)?);
    connection.write_bytes(&request(&[&b"SET"[..], b"string", &value]))?;
    connection.reply().map(drop)
}

impl Bench {
    fn spawn(&self, words: &[&str]) -> Process {
        let mut command = Command::new(&self.program.command[0]);
        command.args(words).current_dir(self.dir.path(""));
        self.dir.spawn(command)
    }

    /// Adds a row for the time from `began` until `is_done`.
    fn measure(
        &mut self,
        (step, began): (&str, Instant),
        pid: u32,
        mut is_done: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let mut peak = 0;
        while !is_done()? {
            ensure!(began.elapsed() < TIME_LIMIT, "{step}: timeout\n{}", self.dir.log());
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
            let size = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
            peak = peak.max(size.unwrap_or(0));
            sleep(Duration::from_millis(5));
        }
        let seconds = format!("{:.1}", began.elapsed().as_secs_f64());
        self.table.push(vec![step.into(), seconds, (peak * 1024 / 1_000_000).to_string()]);
        Ok(())
    }

    fn copy(&mut self, data: &str, source: &Server) -> Result<()> {
        let target = self.program.start()?;
        for words in [["create", &at(source), data], ["restore", data, &at(&target)]] {
            let began = Instant::now();
            let mut tool = self.spawn(&[&["backup"][..], &words].concat());
            let step = format!("{}, {data}", words[0]);
            self.measure((&step, began), tool.id(), || Ok(tool.exit_status().is_some()))?;
            ensure!(tool.wait().success(), "{}", self.dir.log());
        }
        let size = |server| connect(server)?.pipeline(&["DBSIZE", "HLEN hash", "STRLEN string"]);
        ensure!(size(source)? == size(&target)?, "the restored data differs");
        Ok(())
    }

    fn many_keys(&mut self) -> Result<()> {
        let mut source = self.program.start()?;
        connect(&source)?.pipeline(&[&format!("DEBUG POPULATE {KEYS}"), "SAVE"])?;
        self.copy("10 M keys", &source)?;
        source.shut_down(&mut connect(&source)?, "SHUTDOWN NOSAVE")?;
        let began = Instant::now();
        source.try_restart()?;
        let seconds = format!("{:.1}", began.elapsed().as_secs_f64());
        ensure!(connect(&source)?.query("DBSIZE")? == KEYS.to_string(), "keys are missing");
        self.table.push(vec!["start of a server with their RDB file".into(), seconds, "".into()]);
        Ok(())
    }

    fn large_values(&mut self) -> Result<()> {
        let source = self.program.start()?;
        fill(&source, (KEYS, f64::INFINITY), |number| {
            request(&[&b"HSET"[..], b"hash", number, number])
        })?;
        set_large_string(&source, 500)?;
        self.copy("hash of 10 M fields and string of 500 MB", &source)
    }

    fn mirror(&mut self) -> Result<()> {
        let (source, target) = (self.program.start()?, self.program.with("--standby yes").start()?);
        let mut mirror = self.spawn(&["mirror", &at(&source), &at(&target)]);
        mirror.wait_for_log("The target has")?;
        let (mut reader, began) = (connect(&target)?, Instant::now());
        let set = |number: &[u8]| request(&[&b"SET"[..], number, &[b'x'; 64]]);
        let mut exists = |key: &str| Ok(reader.query(&format!("EXISTS {key}"))? == "1");
        std::thread::scope(|scope| {
            scope.spawn(|| fill(&source, (WRITES, MIRROR_RATE), set));
            let last = (WRITES - 1).to_string();
            self.measure(("mirror, 20 s of 400,000 SETs/s", began), mirror.id(), || exists(&last))
        })?;
        set_large_string(&source, 250)?;
        self.measure(("mirror, SET of 250 MB", Instant::now()), mirror.id(), || exists("string"))?;
        ensure!(!mirror.log().contains("has a gap"), "{}", mirror.log());
        Ok(())
    }
}
