//! `holdfast bench`: a load generator with the arguments of redis-benchmark.
//!
//! It checks every reply, and an error ends the run. With `--cluster` it follows redirects and
//! failovers and reports how many requests it retried.
#![forbid(unsafe_code)]

mod error;
mod hosts;
mod idle;
mod load;
mod options;
mod reply;
mod report;
mod targets;
mod workload;

use client::Code;
use error::Error;
use load::{Outcome, Tally, Work};
use options::{Load, Options, Stop, Style};
use report::{Report, TestResult};
use signal_hook::consts::{SIGHUP, SIGINT};
use std::io::{Read, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use workload::Template;

/// Runs the benchmark.
pub fn main(args: &[Vec<u8>]) -> ExitCode {
    let options = match options::parse(args) {
        Ok(options) => options,
        Err(Stop::Help) => {
            print!("{}", options::USAGE);
            return ExitCode::SUCCESS;
        }
        Err(Stop::Version) => {
            println!("redis-benchmark {} (Holdfast {})", wire::REDIS_VERSION, wire::VERSION);
            return ExitCode::SUCCESS;
        }
        Err(Stop::Invalid(word)) => {
            let word = String::from_utf8_lossy(&word);
            println!("Invalid option \"{word}\" or option argument missing\n");
            print!("{}", options::USAGE);
            return ExitCode::FAILURE;
        }
        Err(Stop::Wrong(why)) => {
            eprintln!("{why}");
            return ExitCode::FAILURE;
        }
    };
    options.warnings.iter().for_each(|warning| eprintln!("{warning}"));
    let cluster = options.target.cluster;
    match run(options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            if matches!(&error, Error::Reply(reply) if reply.code() == Code::Moved) && !cluster {
                eprintln!("The server is a cluster node; use --cluster to benchmark the cluster.");
            }
            ExitCode::FAILURE
        }
    }
}

fn run(mut options: Options) -> Result<(), Error> {
    let stop = signals(options.style)?;
    driver::raise_open_files(options.load.clients as u64 + 64)?;
    let hosts = hosts::ask(&options.target)?;
    if hosts.iter().any(|host| host.settings.is_none()) {
        eprintln!("WARNING: Could not fetch server CONFIG");
    }
    if options.idle {
        return idle::run(&options);
    }
    let cluster = options.target.cluster;
    if cluster && options.load.threads == 0 {
        options.load.threads = hosts.len();
    }
    options.target.seeds = hosts.iter().map(|host| host.endpoint.clone()).collect();
    let jobs = jobs(&options)?;
    let report = Report { style: options.style, load: &options.load, cluster, hosts };
    report.head();
    let mut rows = Vec::new();
    loop {
        for job in &jobs {
            let (requests, outcome) = measure(&options, job, &stop)?;
            if requests == 0 && stop.load(Relaxed) {
                return Err(Error::Interrupted);
            }
            let result =
                TestResult { title: job.title.clone(), payload: job.payload, requests, outcome };
            report.row(&result);
            rows.push(result);
        }
        if !options.endless || stop.load(Relaxed) {
            report.tail(&rows);
            return Ok(());
        }
        rows.clear();
    }
}

/// Installs signal handlers. An interrupt exits, except with JSON output, where it sets the
/// returned flag so that partial results are printed. SIGHUP is ignored.
fn signals(style: Style) -> std::io::Result<Arc<AtomicBool>> {
    let (stop, hung_up) = (Arc::new(AtomicBool::new(false)), Arc::default());
    signal_hook::flag::register(SIGHUP, hung_up)?;
    if style == Style::Json {
        signal_hook::flag::register_conditional_default(SIGINT, Arc::clone(&stop))?;
        signal_hook::flag::register(SIGINT, Arc::clone(&stop))?;
    }
    Ok(stop)
}

/// What is to be measured.
struct Job {
    title: String,
    template: Template,
    payload: usize,
}

fn jobs(options: &Options) -> Result<Vec<Job>, Error> {
    if options.command.is_empty() {
        let job = |test: &&workload::Test| Job {
            title: test.title.to_string(),
            template: test.template(&options.load, options.target.cluster),
            payload: options.load.size,
        };
        return Ok(options.tests.iter().map(job).collect());
    }
    let title = String::from_utf8_lossy(&options.command.join(&b' ')).into_owned();
    let mut command = options.command.clone();
    if options.last_from_input {
        let mut last = Vec::new();
        let result = std::io::stdin().lock().read_to_end(&mut last);
        result.map_err(Error::Input)?;
        command.push(last);
    }
    let template = Template::new(&command);
    let payload = template.bytes.len();
    Ok(vec![Job { title, template, payload }])
}

/// Runs one test on all threads. Returns the number of completed requests with the results.
fn measure(options: &Options, job: &Job, stop: &AtomicBool) -> Result<(u64, Outcome), Error> {
    let (tally, over) = (Tally::default(), AtomicBool::new(false));
    let works: Vec<Work<'_>> = shares(&options.load)
        .map(|(before, clients, requests)| Work {
            target: &options.target,
            load: &options.load,
            template: &job.template,
            clients,
            before,
            requests,
            digits: options.digits,
            tally: &tally,
            stop,
        })
        .collect();
    let results: Vec<Result<Outcome, Error>> = std::thread::scope(|scope| {
        let show = options.live.then(|| scope.spawn(|| show_progress(&job.title, &tally, &over)));
        let threads: Vec<_> =
            works.iter().map(|work| scope.spawn(move || load::run(work))).collect();
        let results =
            threads.into_iter().map(|thread| thread.join().expect("a panic ends the process"));
        let results = results.collect();
        over.store(true, Relaxed);
        if let Some(show) = show {
            show.thread().unpark();
        }
        results
    });
    let mut all = Outcome::new(options.digits);
    for result in results {
        let one = result?;
        all.latencies.add(&one.latencies).expect("both have the same bounds");
        all.repeated += one.repeated;
        all.took = all.took.max(one.took);
    }
    Ok((tally.requests.load(Relaxed), all))
}

/// For each thread that gets a connection: the connections of earlier threads, its own, and its
/// requests.
fn shares(load: &Load) -> impl Iterator<Item = (usize, usize, u64)> {
    let threads = load.threads.clamp(1, load.clients) as u64;
    let (clients, requests) = (load.clients as u64, load.requests);
    let share = move |all: u64, index: u64| all / threads + u64::from(index < all % threads);
    let before = move |index: u64| index * (clients / threads) + index.min(clients % threads);
    (0..threads).map(move |index| {
        (before(index) as usize, share(clients, index) as usize, share(requests, index))
    })
}

/// Shows current and overall throughput on a terminal, four times a second.
fn show_progress(title: &str, tally: &Tally, over: &AtomicBool) {
    let began = Instant::now();
    let (mut before, mut at) = ((0, 0), began);
    let mut width = 0;
    while !over.load(Relaxed) {
        std::thread::park_timeout(Duration::from_millis(250));
        let done = (tally.requests.load(Relaxed), tally.micros.load(Relaxed));
        let now = Instant::now();
        let mean = |requests: u64, micros: u64| micros as f64 / 1e3 / requests.max(1) as f64;
        let line = format!(
            "{title}: rps={:.1} (overall: {:.1}) avg_msec={:.3} (overall: {:.3})",
            report::rate(done.0 - before.0, now - at),
            report::rate(done.0, now - began),
            mean(done.0 - before.0, done.1 - before.1),
            mean(done.0, done.1),
        );
        print!("\r{line:width$}");
        // Output errors do not stop the run.
        let _ = std::io::stdout().flush();
        (before, at, width) = (done, now, line.len());
    }
    print!("\r{:width$}\r", "");
    let _ = std::io::stdout().flush();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_share_connections_and_requests() {
        let all = [b"-c".to_vec(), b"5".into(), b"-n".into(), b"7".into(), b"--threads".into()];
        for (threads, shares) in [
            ("0", vec![(0, 5, 7)]),
            ("2", vec![(0, 3, 4), (3, 2, 3)]),
            ("9", vec![(0, 1, 2), (1, 1, 2), (2, 1, 1), (3, 1, 1), (4, 1, 1)]),
        ] {
            let options = options::parse(&[&all[..], &[threads.into()]].concat()).unwrap();
            assert_eq!(super::shares(&options.load).collect::<Vec<_>>(), shares, "{threads}");
        }
    }
}
