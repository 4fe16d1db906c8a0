//! `--latency`, `--latency-history` and `--latency-dist`.

use super::options::Options;
use super::print::Style;
use super::session::Session;
use std::io::{self, Write};
use std::thread::sleep;
use std::time::{Duration, Instant};
use wire::value::Value;

/// Delay between two PINGs.
const PAUSE: Duration = Duration::from_millis(10);

/// Sends a command, reconnecting until the server responds.
pub(super) fn call_with_reconnect(session: &mut Session, words: &[&[u8]]) -> Value {
    let mut tries = 0;
    loop {
        if let Ok(reply) = session.call(words) {
            if tries > 0 {
                print!("\r\x1b[0K");
            }
            return reply;
        }
        tries += 1;
        print!("\r\x1b[0KReconnecting... {tries}\r");
        flush();
        // Also wait if the server accepts connections and closes them at once.
        sleep(Duration::from_secs(1));
        let _ = session.connect();
    }
}

/// Flushes a partial line to standard output.
pub(super) fn flush() {
    if io::stdout().flush().is_err() {
        std::process::exit(1);
    }
}

#[derive(Default)]
struct LatencyStats {
    least: u128,
    most: u128,
    total: u128,
    count: u128,
}

impl LatencyStats {
    fn add(&mut self, wait: Duration) {
        let wait = wait.as_millis();
        self.least = if self.count == 0 { wait } else { self.least.min(wait) };
        self.most = self.most.max(wait);
        self.total += wait;
        self.count += 1;
    }

    fn print(&self, style: Style) {
        let LatencyStats { least, most, total, count } = self;
        let mean = *total as f64 / *count as f64;
        match style {
            Style::Typed => {
                print!("min: {least}, max: {most}, avg: {mean:.2} ({count} samples)");
            }
            Style::Csv => println!("{least},{most},{mean:.2},{count}"),
            Style::Raw => println!("{least} {most} {mean:.2} {count}"),
            Style::Json | Style::QuotedJson => println!(
                "{{\"min\": {least}, \"max\": {most}, \"avg\": {mean:.2}, \"count\": {count}}}"
            ),
        }
        flush();
    }
}

/// Measures for ever on a terminal, and for a second elsewhere. With `history` a new line begins
/// after each interval.
pub(super) fn watch(session: &mut Session, options: &Options, history: bool) -> Result<(), String> {
    let style = options.format.style;
    let once = options.interval.unwrap_or(Duration::from_secs(1));
    let range = options.interval.unwrap_or(Duration::from_secs(15));
    let mut began = Instant::now();
    let mut stats = LatencyStats::default();
    loop {
        let asked = Instant::now();
        call_with_reconnect(session, &[b"PING"]);
        stats.add(asked.elapsed());
        let passed = began.elapsed();
        if style == Style::Typed {
            print!("\x1b[0G\x1b[2K");
            stats.print(style);
        } else if history {
            stats.print(style);
        } else if passed > once {
            stats.print(style);
            return Ok(());
        }
        if history && passed > range {
            println!(" -- {:.2} seconds range", passed.as_secs_f64());
            (began, stats) = (Instant::now(), LatencyStats::default());
        }
        sleep(PAUSE);
    }
}

/// Latency buckets: the upper bound in microseconds, and the character shown.
const SPECTRUM: [(u128, char); 30] = [
    (10, '.'),
    (125, '-'),
    (250, '*'),
    (500, '#'),
    (1_000, '1'),
    (2_000, '2'),
    (3_000, '3'),
    (4_000, '4'),
    (5_000, '5'),
    (6_000, '6'),
    (7_000, '7'),
    (8_000, '8'),
    (9_000, '9'),
    (10_000, 'A'),
    (20_000, 'B'),
    (30_000, 'C'),
    (40_000, 'D'),
    (50_000, 'E'),
    (100_000, 'F'),
    (200_000, 'G'),
    (300_000, 'H'),
    (400_000, 'I'),
    (500_000, 'J'),
    (1_000_000, 'K'),
    (2_000_000, 'L'),
    (4_000_000, 'M'),
    (8_000_000, 'N'),
    (16_000_000, 'O'),
    (30_000_000, 'P'),
    (60_000_000, 'Q'),
];

/// The 256-color palette, from 0% to 100% of the samples.
const COLOURS: [u8; 19] =
    [0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 144, 143, 142, 184, 226, 214, 208, 202, 196];
const GREYS: [u8; 13] = [0, 233, 234, 235, 237, 239, 241, 243, 245, 247, 249, 251, 253];

/// Prints the latency distribution of each interval.
pub(super) fn spectrum(session: &mut Session, options: &Options) -> Result<(), String> {
    let colours: &[u8] = if options.monochrome { &GREYS } else { &COLOURS };
    let range = options.interval.unwrap_or(Duration::from_secs(1));
    let mut lines = 0;
    loop {
        let began = Instant::now();
        // The last bucket counts all longer latencies.
        let mut counts = [0u32; SPECTRUM.len() + 1];
        while began.elapsed() <= range {
            let asked = Instant::now();
            call_with_reconnect(session, &[b"PING"]);
            let wait = asked.elapsed().as_micros();
            counts[SPECTRUM.partition_point(|(most, _)| *most < wait)] += 1;
            sleep(PAUSE);
        }
        if lines % 20 == 0 {
            legend(colours);
        }
        lines += 1;
        let total: u32 = counts.iter().sum();
        print!("\x1b[38;5;0m");
        let characters = SPECTRUM.iter().map(|(_, character)| *character).chain(['?']);
        for (count, character) in counts.iter().zip(characters) {
            let share = f64::from(*count) / f64::from(total.max(1));
            let colour = colours[(share * (colours.len() - 1) as f64).ceil() as usize];
            print!("\x1b[48;5;{colour}m{character}");
        }
        println!("\x1b[0m");
        flush();
    }
}

fn legend(colours: &[u8]) {
    let rule = "-".repeat(45);
    println!("{rule}");
    println!(". - * #          .01 .125 .25 .5 milliseconds");
    println!("1,2,3,...,9      from 1 to 9     milliseconds");
    println!("A,B,C,D,E        10,20,30,40,50  milliseconds");
    println!("F,G,H,I,J        .1,.2,.3,.4,.5       seconds");
    println!("K,L,M,N,O,P,Q,?  1,2,4,8,16,30,60,>60 seconds");
    print!("From 0 to 100%: ");
    for colour in colours {
        print!("\x1b[48;5;{colour}m ");
    }
    println!("\x1b[0m\n{rule}");
}
