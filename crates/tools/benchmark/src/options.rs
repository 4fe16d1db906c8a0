//! The arguments of redis-benchmark.

use super::workload::{TESTS, Test, test_names};
use client::{ConnectionOptions, Connector, Endpoint};
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::num::IntErrorKind;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

/// What it prints for `--help`.
pub(crate) const USAGE: &str = "\
Usage: holdfast bench [OPTIONS] [command [argument ...]]

  -h <host>          server host (default 127.0.0.1)
  -p <port>          port (default 6379)
  -s <socket>        a Unix socket instead of host and port
  -u <uri>           server URI: redis://[user[:password]@]host[:port][/database]
  -a <password>      password; REDISCLI_AUTH in the environment is safer
  --pass <password>  the same as -a
  --askpass          prompt for the password
  --user <name>      user to authenticate as; needs a password
  --tls              connect with TLS, as does a rediss:// URI
  --cacert <file>, --cacertdir <directory>, --cert <file>, --key <file>, --sni <host>, --insecure,
  --tls-ciphers <list>, --tls-ciphersuites <list>
                     TLS options, as for holdfast cli
  --dbnum <n>        database
  -3                 use RESP3
  --enable-tracking  send CLIENT TRACKING on after connecting
  -c <clients>       concurrent connections (default 50)
  -n <requests>      requests per test (default 100000)
  -d <bytes>         size of a value (default 3)
  -r <range>         replace __rand_int__ in keys and values with a random number below <range>
  -P <requests>      requests per pipeline (default 1)
  -k <0|1>           1 keeps connections open (default); 0 reconnects for each pipeline
  -t <tests>         comma-separated tests to run: ping (ping_inline, ping_mbulk), set, get,
                     incr, lpush, rpush, lpop, rpop, sadd, hset, spop, zadd, zpopmin, lrange
                     (lrange_100, _300, _500, _600), mset
  -l                 repeat the tests until interrupted
  -I                 open the connections and leave them idle, until interrupted
  -x                 read the last argument of the command from standard input
  -q                 print one line per test
  --csv              print results as CSV
  --json             print results as one line of JSON at the end
  --precision <n>    significant digits of latencies, 1 to 4 (default 3)
  --threads <n>      number of load-generating threads
  --cluster          load all primaries of a cluster, following redirects and failovers; {tag} in
                     a key becomes a hash tag that the target node serves
  --help, --version

To benchmark a custom command instead of the built-in tests:
  holdfast bench -r 1000 -n 10000 SET key:__rand_int__ x
";

/// The output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Style {
    Full,
    Quiet,
    Csv,
    Json,
}

/// The server address and connection settings.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) endpoint: Endpoint,
    pub(crate) connector: Connector,
    /// Not range-checked; the server validates it.
    pub(crate) database: i64,
    pub(crate) resp3: bool,
    /// Enable CLIENT TRACKING.
    pub(crate) tracking: bool,
    pub(crate) cluster: bool,
    /// The cluster's primaries at the start, which are asked for the slot map if `endpoint` fails.
    pub(crate) seeds: Vec<Endpoint>,
}

/// What is sent.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    pub(crate) clients: usize,
    pub(crate) requests: u64,
    pub(crate) size: usize,
    /// Random numbers are below this; none: nothing is replaced.
    pub(crate) range: Option<u64>,
    pub(crate) pipeline: usize,
    pub(crate) keep_alive: bool,
    /// As given with `--threads`; 0 means single-threaded.
    pub(crate) threads: usize,
}

/// The parsed command line.
#[derive(Clone, Debug)]
pub(crate) struct Options {
    pub(crate) target: Target,
    pub(crate) load: Load,
    pub(crate) tests: Vec<&'static Test>,
    /// A custom command to run instead of the tests.
    pub(crate) command: Vec<Vec<u8>>,
    pub(crate) last_from_input: bool,
    pub(crate) endless: bool,
    pub(crate) idle: bool,
    pub(crate) style: Style,
    /// Significant digits of latencies.
    pub(crate) digits: u8,
    /// Show live progress.
    pub(crate) live: bool,
    /// Warnings to print before the run.
    pub(crate) warnings: Vec<String>,
}

/// Why parsing ended without options to run.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Stop {
    Help,
    Version,
    /// An unknown option, or one without its value.
    Invalid(Vec<u8>),
    Wrong(String),
}

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BYTES: i64 = 1 << 30;
const MAX_THREADS: i64 = 500;
const DEFAULT_DIGITS: u8 = 3;
const MAX_DIGITS: i64 = 4;

/// The state of the argument parser.
struct ArgParser {
    options: Options,
    connection: ConnectionOptions,
    host: String,
    port: i64,
    socket: Option<PathBuf>,
    /// `-t` was there.
    chosen: bool,
}

/// Reads the arguments.
pub(crate) fn parse(args: &[Vec<u8>]) -> Result<Options, Stop> {
    let mut words = ArgParser {
        options: defaults(),
        connection: ConnectionOptions::default(),
        host: String::from("127.0.0.1"),
        port: 6379,
        socket: None,
        chosen: false,
    };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if !arg.starts_with(b"-") {
            words.options.command = std::iter::once(arg).chain(args.by_ref()).cloned().collect();
        } else if !words.switch(arg)? {
            words.with_value(arg, args.next().ok_or_else(|| Stop::Invalid(arg.clone()))?)?;
        }
    }
    words.finish()
}

fn defaults() -> Options {
    Options {
        target: Target {
            endpoint: Endpoint::Unix(PathBuf::new()),
            connector: Connector::new(None, TIMEOUT),
            database: 0,
            resp3: false,
            tracking: false,
            cluster: false,
            seeds: Vec::new(),
        },
        load: Load {
            clients: 50,
            requests: 100_000,
            size: 3,
            range: None,
            pipeline: 1,
            keep_alive: true,
            threads: 0,
        },
        tests: TESTS.iter().collect(),
        command: Vec::new(),
        last_from_input: false,
        endless: false,
        idle: false,
        style: Style::Full,
        digits: DEFAULT_DIGITS,
        live: io::stdout().is_terminal(),
        warnings: Vec::new(),
    }
}

/// Parses a number. redis-benchmark would treat invalid text as 0 and then never finish.
fn number(arg: &[u8], value: &[u8]) -> Result<i64, Stop> {
    if arg == b"-r" && value.first() == Some(&b'-') && !value.get(1).is_some_and(u8::is_ascii_digit)
    {
        // An option in the place of a number.
        return Err(Stop::Invalid(value.to_vec()));
    }
    let (arg, text) = (String::from_utf8_lossy(arg), String::from_utf8_lossy(value));
    match text.trim().parse::<i64>() {
        Ok(number) => Ok(number),
        Err(error) if *error.kind() == IntErrorKind::PosOverflow => Ok(i64::MAX),
        Err(_) => Err(Stop::Wrong(format!("{arg} requires a number, not '{text}'"))),
    }
}

impl ArgParser {
    /// Applies an option without a value. Returns whether `arg` is one.
    fn switch(&mut self, arg: &[u8]) -> Result<bool, Stop> {
        let options = &mut self.options;
        match arg {
            b"--help" => return Err(Stop::Help),
            b"--version" | b"-v" => return Err(Stop::Version),
            b"-3" => options.target.resp3 = true,
            b"--enable-tracking" => options.target.tracking = true,
            b"--cluster" => options.target.cluster = true,
            b"-l" => options.endless = true,
            b"-I" => options.idle = true,
            b"-x" => options.last_from_input = true,
            b"-q" => options.style = Style::Quiet,
            b"--csv" => options.style = Style::Csv,
            b"--json" => options.style = Style::Json,
            // Error replies always show.
            b"-e" => {}
            _ => return Ok(self.connection.set_flag(&String::from_utf8_lossy(arg))),
        }
        Ok(true)
    }

    /// Applies an option with a value. Numbers are clamped to their range, as in redis-benchmark.
    fn with_value(&mut self, arg: &[u8], value: &[u8]) -> Result<(), Stop> {
        let (target, load) = (&mut self.options.target, &mut self.options.load);
        let number = || number(arg, value);
        match arg {
            b"-h" => self.host = String::from_utf8_lossy(value).into_owned(),
            b"-p" => self.port = number()?,
            b"-s" => self.socket = Some(PathBuf::from(OsString::from_vec(value.to_vec()))),
            b"--dbnum" => target.database = number()?,
            b"-c" => load.clients = number()?.max(1) as usize,
            b"-n" => load.requests = number()?.max(0) as u64,
            b"-d" => load.size = number()?.clamp(1, MAX_BYTES) as usize,
            b"-r" => load.range = Some(number()?.max(0) as u64),
            b"-P" => load.pipeline = number()?.max(1) as usize,
            b"-k" => load.keep_alive = number()? != 0,
            b"-t" => self.tests(value),
            b"--precision" if number()? < 0 => self.options.digits = DEFAULT_DIGITS,
            b"--precision" => self.options.digits = number()?.clamp(1, MAX_DIGITS) as u8,
            b"--threads" => self.threads(number()?),
            _ => match str::from_utf8(arg) {
                Ok(name) if ConnectionOptions::WITH_VALUE.contains(&name) => {
                    self.connection_option(name, value)?
                }
                _ => return Err(Stop::Invalid(arg.to_vec())),
            },
        }
        Ok(())
    }

    fn connection_option(&mut self, name: &str, value: &[u8]) -> Result<(), Stop> {
        self.connection.set(name, value).map_err(|error| Stop::Wrong(error.to_string()))?;
        if let Some(uri) = self.connection.uri().filter(|_| name == "-u") {
            self.host = uri.host.clone().unwrap_or_else(|| std::mem::take(&mut self.host));
            self.port = uri.port.unwrap_or(self.port);
            self.options.target.database = uri.database.unwrap_or(self.options.target.database);
        }
        Ok(())
    }

    /// Selects tests by name. Unknown names cause a warning.
    fn tests(&mut self, list: &[u8]) {
        self.chosen = true;
        let list = String::from_utf8_lossy(list).to_ascii_lowercase();
        let wanted: Vec<&str> = list.split(',').filter(|name| !name.is_empty()).collect();
        self.options.tests = TESTS.iter().filter(|test| test.is_among(&wanted)).collect();
        let names = test_names();
        for unknown in wanted.iter().filter(|name| !names.contains(name)) {
            let names = names.join(", ");
            let text = format!("WARNING: unknown test '{unknown}'; available: {names}");
            self.options.warnings.push(text);
        }
    }

    fn threads(&mut self, number: i64) {
        if number > MAX_THREADS {
            let text = format!("WARNING: Too many threads, limiting threads to {MAX_THREADS}.");
            self.options.warnings.push(text);
        }
        self.options.load.threads = number.clamp(0, MAX_THREADS) as usize;
    }

    fn finish(mut self) -> Result<Options, Stop> {
        let connector = self.connection.connector(TIMEOUT);
        let mut connector = connector.map_err(|error| Stop::Wrong(error.to_string()))?;
        // REDISCLI_AUTH may be meant for another server.
        connector.allow_passwordless = !self.connection.has_password();
        self.options.target.connector = connector;
        self.options.target.endpoint = match self.socket {
            Some(path) => Endpoint::Unix(path),
            None => {
                let (host, port) = (self.host, self.port);
                let Ok(port) = u16::try_from(port) else {
                    let text = format!("Could not connect to Redis at {host}:{port}: no such port");
                    return Err(Stop::Wrong(text));
                };
                Endpoint::Tcp((host, port))
            }
        };
        if self.options.tests.is_empty() && self.options.command.is_empty() {
            return Err(Stop::Wrong(self.options.warnings.join("\n")));
        }
        if self.chosen && !self.options.command.is_empty() {
            self.options.warnings.push(String::from("WARNING: Option -t is ignored."));
        }
        self.options.live &= matches!(self.options.style, Style::Full | Style::Quiet);
        Ok(self.options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Options, Stop> {
        parse(&line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect::<Vec<_>>())
    }

    #[test]
    fn a_line_of_redis_benchmark_is_understood() {
        let options = read("-c 5 -n 10 -d 256 -t set,GET -q -P 16 SET -p 1").unwrap();
        assert_eq!((options.load.clients, options.load.requests), (5, 10));
        assert_eq!((options.load.size, options.load.pipeline), (256, 16));
        let titles: Vec<&str> = options.tests.iter().map(|test| test.title).collect();
        assert_eq!(titles, ["SET", "GET"]);
        assert_eq!(options.command, [b"SET".to_vec(), b"-p".to_vec(), b"1".to_vec()]);
        assert_eq!(options.style, Style::Quiet);
        assert_eq!(options.warnings, ["WARNING: Option -t is ignored."]);
    }

    #[test]
    fn an_address_in_one_word_adds_to_what_was_said() {
        let target = read("-h a -p 1 -a old --dbnum 4 -u redis://b").unwrap().target;
        assert_eq!(target.endpoint.to_string(), "b:1");
        assert_eq!(
            (target.connector.credentials.unwrap().password, target.database),
            (b"old".to_vec(), 4)
        );
        let target = read("--user x -u redis://me:new@c:7/2").unwrap().target;
        assert_eq!(target.endpoint.to_string(), "c:7");
        let login = target.connector.credentials.unwrap();
        assert_eq!((login.user, login.password), (Some(b"me".to_vec()), b"new".to_vec()));
        assert_eq!(target.database, 2);
        assert_eq!(read("-s /a -p 70000").unwrap().target.endpoint, Endpoint::Unix("/a".into()));
    }

    #[test]
    fn numbers_out_of_range_are_brought_into_it() {
        let load = read("-c 0 -n -1 -d 0 -r -5 -P -2 -k 7 --threads 501").unwrap().load;
        assert_eq!((load.clients, load.requests, load.size), (1, 0, 1));
        assert_eq!((load.range, load.pipeline, load.keep_alive), (Some(0), 1, true));
        assert_eq!(load.threads, 500);
        let load = read("-n 5000000000 -d 2000000000 -k 0").unwrap().load;
        assert_eq!((load.requests, load.size, load.keep_alive), (5_000_000_000, 1 << 30, false));
        for (given, digits) in [("-1", 3), ("0", 1), ("2", 2), ("9", 4)] {
            assert_eq!(read(&format!("--precision {given}")).unwrap().digits, digits);
        }
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (line, word) in [("-n", "-n"), ("-q -u", "-u"), ("--bogus", "--bogus"), ("-r -q", "-q")]
        {
            assert_eq!(read(line).unwrap_err(), Stop::Invalid(word.into()), "{line}");
        }
        for (line, why) in [
            ("--tls --cert a", "The certificate a has no private key file"),
            ("-u host", "Invalid URI scheme"),
            ("-n 1e5", "-n requires a number, not '1e5'"),
            ("-p 65536", "Could not connect to Redis at 127.0.0.1:65536: no such port"),
        ] {
            assert_eq!(read(line).unwrap_err(), Stop::Wrong(why.into()), "{line}");
        }
        assert_eq!(read("-q --help --bogus").unwrap_err(), Stop::Help);
    }
}
