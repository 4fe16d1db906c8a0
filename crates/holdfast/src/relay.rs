//! `holdfast proxy`: one address for clients that know only one.

mod announced;

use crate::control::{self, look_up};
use crate::forwarding::{self, FORWARDER, SENTINEL};
use announced::Announced;
use client::{Credentials, Target};
use machine::{Address, Level, ListenOn, Machine};
use node::config::Config;
use proxy::pools::{Place, Pool, Settings};
use proxy::{Front, Quest, Relay, RelaySetup, Scout, Seeds, Servers};
use shell::{Driver, LogSink, Post, SPARE_FILES};
use std::fmt::Display;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread;

/// The address of a proxy in its process, and of whoever waits for signals.
const RELAY: Address = Address(0);
const SIGNALS: Address = Address(1);

/// Options of the command.
#[derive(clap::Args, Debug)]
pub(crate) struct Options {
    /// Pools of servers, in the form of nutcracker.yml
    #[arg(required_unless_present_any = ["cluster", "sentinel"])]
    #[arg(conflicts_with_all = ["port", "bind", "user", "pass"])]
    file: Option<PathBuf>,
    /// Nodes of a cluster, all of which clients reach here: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', conflicts_with = "file")]
    cluster: Vec<String>,
    /// Sentinels, whose primary clients reach here: HOST:PORT[,HOST:PORT...]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["file", "cluster"])]
    sentinel: Vec<String>,
    /// What the Sentinels call the primary
    #[arg(long, value_name = "NAME", default_value = "mymaster")]
    master: String,
    /// The port at which clients come in
    #[arg(short, long, default_value_t = 6379, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// The addresses at which they do. Others than this host's own let strangers in
    #[arg(short, long, default_values = ["127.0.0.1", "-::1"])]
    bind: Vec<String>,
    /// The most clients at a time
    #[arg(long, default_value_t = 10_000)]
    clients: u32,
    /// As whom the nodes, or the Sentinels, are asked where data is. Clients log in themselves
    #[arg(long)]
    user: Option<String>,
    /// The password for that; the variable REDISCLI_AUTH may hold it as well
    #[arg(long)]
    pass: Option<String>,
}

/// Runs the proxy until it is told to stop; whether it ended well.
pub(crate) fn run(options: &Options) -> Result<bool, String> {
    if !options.sentinel.is_empty() {
        return Ok(follow(options)? == 0);
    }
    let Some(file) = &options.file else {
        let serving = Serving { fronts: vec![cluster(options)?], statistics: None, file: None };
        return serve(serving, options.clients, log(), || {});
    };
    let fronts = pools(settings(file)?, &mut log())?;
    let serving = Serving { fronts, statistics: None, file: Some((file.clone(), log())) };
    serve(serving, options.clients, log(), || {})
}

/// What a proxy serves.
pub(crate) struct Serving {
    pub(crate) fronts: Vec<Front>,
    /// Where it tells what it has counted.
    pub(crate) statistics: Option<ListenOn>,
    /// The file that says all this, to be read again at SIGHUP, and where remarks on it go.
    pub(crate) file: Option<(PathBuf, LogSink)>,
}

/// Serves at most so many clients at a time, until it is told to stop; whether it ended well.
/// `ready` is called when it listens everywhere.
pub(crate) fn serve(
    serving: Serving,
    clients: u32,
    log: LogSink,
    ready: impl FnMut() + Send + 'static,
) -> Result<bool, String> {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    // Connections to servers take files too, and nobody knows how many there will be.
    shell::raise_open_files(shell::most_open_files()).map_err(|error| error.to_string())?;
    let relay = Announced::new(RelaySetup {
        fronts: serving.fronts,
        clients: room(clients, 1)?,
        version: node::REDIS_VERSION,
        statistics: serving.statistics,
        host,
    });
    let post = Post::new();
    let options = shell::Options {
        log,
        ready: Box::new(ready),
        signals: true,
        post: post.clone(),
        address: RELAY,
        ..shell::Options::default()
    };
    let mut driver = Driver::new(relay, options).map_err(|error| error.to_string())?;
    if let Some((file, log)) = serving.file {
        read_again(file, log, post).map_err(|error| error.to_string())?;
    }
    Ok(driver.run().map_err(|error| error.to_string())? == 0)
}

/// Reads the settings again whenever SIGHUP comes. A wrong file changes nothing.
fn read_again(file: PathBuf, mut log: LogSink, post: Post) -> std::io::Result<()> {
    at_signal(signal_hook::consts::SIGHUP, move || {
        let fronts = settings(&file).and_then(|settings| pools(settings, &mut log));
        // The relay says what has become of it.
        post.send(SIGNALS, RELAY, Box::new(fronts));
    })
}

/// Has a thread do something each time that a signal comes. For SIGHUP the driver must be there
/// already: making it has that signal ignored.
pub(crate) fn at_signal(
    signal: i32,
    mut act: impl FnMut() + Send + 'static,
) -> std::io::Result<()> {
    let (mut signals, handler) = UnixStream::pair()?;
    signal_hook::low_level::pipe::register(signal, handler)?;
    let wait = move || {
        while signals.read_exact(&mut [0]).is_ok() {
            act();
        }
    };
    thread::Builder::new().name("signal".into()).spawn(wait).map(drop)
}

/// The proxy of a node of a cluster, where its settings ask for one: on a thread of its own.
pub(crate) fn beside(config: &Config, log: LogSink) -> Result<(), String> {
    let port = config.cluster.ports.proxy;
    if !config.cluster.enabled || port == 0 {
        return Ok(());
    }
    let listen: Vec<(ListenOn, bool)> = control::bound(config)
        .into_iter()
        .map(|(ip, must)| (ListenOn::Tcp(SocketAddr::new(ip, port)), must))
        .collect();
    for (on, must) in &listen {
        if let (ListenOn::Tcp(address), true) = (on, must)
            && let Err(error) = TcpListener::bind(address)
        {
            let why = error.to_string();
            let why = why.split(" (os error").next().unwrap_or_default();
            return Err(format!("Failed listening on port {port} (cluster-proxy-port): {why}"));
        }
    }
    let own = listen.iter().find_map(|(on, _)| match on {
        ListenOn::Tcp(address) if !address.ip().is_unspecified() => Some(address.ip().to_string()),
        _ => None,
    });
    let node = Target { host: own.unwrap_or_else(|| "127.0.0.1".into()), port: config.port };
    let password = Some(config.requirepass.clone()).filter(|password| !password.is_empty());
    let credentials = password.map(|password| Credentials { user: None, password });
    let front = Front {
        listen,
        backlog: config.process.tcp_backlog,
        strangers: !config.process.protected_mode || credentials.is_some(),
        servers: Servers::Cluster(Seeds { nodes: vec![node], credentials }),
    };
    let relay = Relay::new(RelaySetup {
        fronts: vec![front],
        clients: config.clients.most as usize,
        version: node::REDIS_VERSION,
        statistics: None,
        host: String::new(),
    });
    let options = shell::Options { log, ..shell::Options::default() };
    let mut driver = Driver::new(relay, options).map_err(|error| error.to_string())?;
    let run = move || {
        shell::allocator::counted(|| {
            let status = driver.run().unwrap_or_else(|error| {
                eprintln!("holdfast: the proxy failed: {error}");
                1
            });
            std::process::exit(status);
        });
    };
    let thread = thread::Builder::new().name("proxy".into()).spawn(run);
    thread.map(drop).map_err(|error| error.to_string())
}

/// Passes clients on to the primary that Sentinels name.
fn follow(options: &Options) -> Result<i32, String> {
    let bind = options.bind.iter().map(|address| bound(address)).collect::<Result<_, _>>()?;
    let setup =
        proxy::Setup { bind, backlog: 511, source: None, clients: room(options.clients, 2)? };
    let post = Post::new();
    forwarding::start(setup, post.clone(), log()).map_err(|error| error.to_string())?;
    let scout = Scout::new(Quest {
        sentinels: targets(&options.sentinel)?,
        credentials: credentials(options),
        master: options.master.clone(),
        port: options.port,
        forwarder: FORWARDER,
    });
    drive(scout, shell::Options { post, address: SENTINEL, ..shell::Options::default() })
}

fn drive(machine: impl Machine, options: shell::Options) -> Result<i32, String> {
    let options = shell::Options { log: log(), signals: true, ..options };
    let status = Driver::new(machine, options).and_then(|mut driver| driver.run());
    status.map_err(|error| error.to_string())
}

fn log() -> LogSink {
    Box::new(|level: Level, text: &str| {
        if level >= Level::Notice {
            // A reader that has left must not end the proxy.
            let _ = writeln!(std::io::stdout(), "{text}");
        }
    })
}

/// How many clients there can be, each of which takes so many files.
fn room(clients: u32, files: u64) -> Result<usize, String> {
    let wanted = u64::from(clients) * files + 2 * SPARE_FILES;
    let limit = shell::raise_open_files(wanted).map_err(|error| error.to_string())?;
    let room = limit.saturating_sub(2 * SPARE_FILES) / files;
    Ok(room.min(u64::from(clients)) as usize)
}

/// Where clients reach all of a cluster.
fn cluster(options: &Options) -> Result<Front, String> {
    let place = |address: &String| {
        let (ip, must) = bound(address)?;
        Ok((ListenOn::Tcp(SocketAddr::new(ip, options.port)), must))
    };
    let seeds = Seeds { nodes: targets(&options.cluster)?, credentials: credentials(options) };
    Ok(Front {
        listen: options.bind.iter().map(place).collect::<Result<_, String>>()?,
        backlog: 511,
        strangers: true,
        servers: Servers::Cluster(seeds),
    })
}

/// The pools of a file.
pub(crate) fn settings(file: &Path) -> Result<Settings, String> {
    let said = |why: &dyn Display| format!("{}: {why}", file.display());
    let text = std::fs::read(file).map_err(|error| said(&error))?;
    Settings::read(&text).map_err(|wrong| said(&wrong))
}

/// Where clients reach them. Remarks on them go to the log.
pub(crate) fn pools(settings: Settings, log: &mut LogSink) -> Result<Vec<Front>, String> {
    settings.remarks().for_each(|remark| log(Level::Warning, &remark));
    settings.pools.into_iter().map(front).collect()
}

/// Where clients reach a pool.
fn front(pool: Pool) -> Result<Front, String> {
    let listen = match &pool.listen.place {
        Place::Unix(path) => {
            ListenOn::Unix { path: path.clone(), mode: pool.listen.mode.unwrap_or(0) }
        }
        Place::Tcp(Target { host, port }) => {
            let why = || format!("{}: '{host}' is no address to listen at", pool.name);
            ListenOn::Tcp(SocketAddr::new(look_up(host).ok_or_else(why)?, *port))
        }
    };
    Ok(Front {
        listen: vec![(listen, true)],
        backlog: pool.listen.backlog,
        strangers: true,
        servers: Servers::Pool(pool),
    })
}

fn credentials(options: &Options) -> Option<Credentials> {
    let password = options.pass.clone().or_else(|| std::env::var("REDISCLI_AUTH").ok());
    password.map(|password| Credentials {
        user: options.user.clone().map(String::into_bytes),
        password: password.into_bytes(),
    })
}

fn targets(words: &[String]) -> Result<Vec<Target>, String> {
    words.iter().map(|word| target(word)).collect()
}

/// `HOST:PORT`, as people write it.
fn target(text: &str) -> Result<Target, String> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parts {
        Some((host, port)) if !host.is_empty() => Ok(Target { host: host.into(), port }),
        _ => Err(format!("'{text}' is no HOST:PORT, such as 127.0.0.1:7000")),
    }
}

/// An address to listen at, and whether it must be there: `-` before it says that it need not.
fn bound(address: &str) -> Result<(IpAddr, bool), String> {
    let (host, must) = match address.strip_prefix('-') {
        Some(host) => (host, false),
        None => (address, true),
    };
    let ip = look_up(host).ok_or_else(|| format!("'{host}' is no address to listen at"))?;
    Ok((ip, must))
}
