//! `holdfast local`, also installed as `create-cluster`: manages background cluster nodes in the
//! current directory.

use client::info::Info;
use client::{ConnectionOptions, Connector, Credentials, Error, TlsOptions, wait_until};
use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;
use transfer::discard::Proof;

/// Offset from a node's client port to its cluster bus port.
const BUS_PORT_OFFSET: u16 = 10_000;
/// A larger node count is treated as a configuration error.
const MAX_NODES: u16 = 100;
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server may take to answer.
const START: Duration = Duration::from_secs(20);
/// How long a server may take to save and exit.
const STOP: Duration = Duration::from_secs(60);
const SETTINGS: &str = "config.sh";

fn usage(name: &str) -> String {
    format!(
        "Usage: {name} [start|create|stop|restart|watch|tail|tailall|clean|clean-logs|call]\n\
         start       -- Launch Redis Cluster instances.\n\
         create [-f] -- Create a cluster using redis-cli --cluster create.\n\
         stop        -- Stop Redis Cluster instances.\n\
         restart     -- Restart Redis Cluster instances.\n\
         watch       -- Show CLUSTER NODES output (first 30 lines) of first node.\n\
         tail <id>   -- Run tail -f of instance at base port + ID.\n\
         tailall     -- Run tail -f for all the log files at once.\n\
         clean       -- Remove all instances data, logs, configs.\n\
         clean-logs  -- Remove just instances logs.\n\
         call <cmd>  -- Call a command on all nodes.\n\n\
         All files are kept in the current directory. PORT, NODES, REPLICAS, TIMEOUT, \
         CLUSTER_HOST, PROTECTED_MODE and ADDITIONAL_OPTIONS are read from {SETTINGS} there.\n\
         The servers' password is taken from -a, -u or --askpass before the subcommand, or from \
         --requirepass in ADDITIONAL_OPTIONS. REDISCLI_AUTH authenticates, but sets no password.\n\
         With --tls, --cacert, --cert and --key before the subcommand, the servers use only TLS."
    )
}

/// Runs a subcommand. `name` is the program name for the usage text.
pub fn main(name: &str, args: &[String]) -> ExitCode {
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = prepare(&words).and_then(|(settings, words)| match *words {
        ["start"] => settings.start(),
        ["create"] => settings.create(false),
        ["create", "-f"] => settings.create(true),
        ["stop"] => settings.stop(),
        ["restart"] => settings.stop().and_then(|()| settings.start()),
        ["watch"] => settings.watch(),
        ["tail", id] => settings.tail(id),
        ["tailall"] => settings.tail_all(),
        ["clean"] => settings.clean(false),
        ["clean-logs"] => settings.clean(true),
        ["call", ref command @ ..] if !command.is_empty() => settings.call(command),
        [_, option, ..] if ConnectionOptions::is_option(option) => {
            Err(format!("put {option} before the subcommand"))
        }
        _ => {
            println!("{}", usage(name));
            Ok(())
        }
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is_empty() {
                eprintln!("{name}: {error}");
            }
            ExitCode::FAILURE
        }
    }
}

/// The settings with the credentials, and the words after the connection options.
fn prepare<'w>(mut words: &'w [&'w str]) -> Result<(Settings, &'w [&'w str]), String> {
    let mut options = ConnectionOptions::default();
    loop {
        words = match words {
            [name, rest @ ..] if options.set_flag(name) => rest,
            [name, value, rest @ ..] if ConnectionOptions::WITH_VALUE.contains(name) => {
                options.set(name, value.as_bytes()).map_err(|error| error.to_string())?;
                rest
            }
            _ => break,
        };
    }
    let mut settings = Settings::read(Path::new(SETTINGS))?;
    settings.connector.credentials = crate::launcher::credentials(&options, &settings.more)?;
    settings.tls = options.tls();
    crate::launcher::check_server_files(&settings.tls)?;
    settings.connector.tls = settings.tls.load().map_err(|error| error.to_string())?;
    if options.has_password()
        && crate::launcher::requirepass(&settings.more).is_none()
        && let Some(Credentials { password, .. }) = &settings.connector.credentials
    {
        let password = String::from_utf8_lossy(password);
        let directives = ["--requirepass", &password, "--masterauth", &password];
        settings.more.splice(..0, directives.map(String::from));
    }
    Ok((settings, words))
}

/// The variables of `config.sh`.
#[derive(Clone, Debug)]
struct Settings {
    host: String,
    /// The nodes use the ports after this one.
    port: u16,
    nodes: u16,
    replicas: u16,
    timeout_ms: u32,
    protected: String,
    more: Vec<String>,
    connector: Connector,
    tls: TlsOptions,
}

impl Settings {
    /// Parses the shell assignments of a `config.sh` written for Redis's script.
    fn read(path: &Path) -> Result<Settings, String> {
        let mut settings = Settings {
            host: String::from("127.0.0.1"),
            port: 30_000,
            nodes: 6,
            replicas: 1,
            timeout_ms: 2000,
            protected: String::from("yes"),
            more: Vec::new(),
            connector: Connector::new(None, TIMEOUT),
            tls: TlsOptions::default(),
        };
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            other => other.map_err(|error| format!("{}: {error}", path.display()))?,
        };
        let text = wire::text_file::normalize(&bytes);
        for (index, line) in String::from_utf8_lossy(&text).lines().enumerate() {
            let wrong = |why: &str| format!("{}, line {}: {why}", path.display(), index + 1);
            settings.take(line).map_err(|why| wrong(&why))?;
        }
        let highest =
            u32::from(settings.port) + u32::from(settings.nodes) + u32::from(BUS_PORT_OFFSET);
        if settings.nodes == 0 || settings.nodes > MAX_NODES || highest > 65_535 {
            return Err(format!(
                "{} servers after port {} are not possible: the maximum is {MAX_NODES}, and each \
                 needs a cluster bus port 10000 higher",
                settings.nodes, settings.port
            ));
        }
        Ok(settings)
    }

    fn take(&mut self, line: &str) -> Result<(), String> {
        let line = line.trim().trim_start_matches("export ");
        let Some((name, value)) = line.split_once('=').filter(|_| !line.starts_with('#')) else {
            return Ok(());
        };
        let value = match value.strip_prefix(['"', '\'']) {
            Some(rest) => rest.split(['"', '\'']).next().unwrap_or_default(),
            None => value.split([' ', '\t', '#', ';']).next().unwrap_or_default(),
        };
        fn number<T: std::str::FromStr>(name: &str, value: &str) -> Result<T, String> {
            value.parse().map_err(|_| format!("{name} requires a number, not {value:?}"))
        }
        match name {
            "PORT" => self.port = number(name, value)?,
            "NODES" => self.nodes = number(name, value)?,
            "REPLICAS" => self.replicas = number(name, value)?,
            "TIMEOUT" => self.timeout_ms = number(name, value)?,
            "CLUSTER_HOST" => self.host = value.to_string(),
            "PROTECTED_MODE" => self.protected = value.to_string(),
            "ADDITIONAL_OPTIONS" => {
                self.more = value.split_whitespace().map(String::from).collect();
            }
            // Program paths and other variables are not needed.
            _ => {}
        }
        Ok(())
    }

    fn ports(&self) -> impl Iterator<Item = u16> {
        self.port + 1..=self.port + self.nodes
    }

    fn start(&self) -> Result<(), String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let (mut failed, mut started, mut taken) = (Vec::new(), Vec::new(), String::new());
        for port in self.ports() {
            println!("Starting {port}");
            let advice: String =
                [port, port + BUS_PORT_OFFSET].iter().filter_map(|p| self.advice(*p)).collect();
            if !advice.is_empty() {
                failed.push(port.to_string());
                taken += &advice;
                continue;
            }
            let mut command = Command::new(&program);
            command.arg("server").args(crate::launcher::port_args(port, &self.tls));
            for (name, value) in [
                ("--protected-mode", self.protected.clone()),
                ("--cluster-enabled", "yes".into()),
                ("--cluster-config-file", format!("nodes-{port}.conf")),
                ("--cluster-node-timeout", self.timeout_ms.to_string()),
                ("--appendonly", "yes".into()),
                ("--appendfilename", format!("appendonly-{port}.aof")),
                ("--appenddirname", format!("appendonlydir-{port}")),
                ("--dbfilename", format!("dump-{port}.rdb")),
                ("--logfile", format!("{port}.log")),
                ("--enable-debug-command", "local".into()),
                ("--daemonize", "yes".into()),
            ] {
                command.args([name, &value]);
            }
            let status = command.args(&self.more).status().map_err(|error| error.to_string())?;
            if status.success() { started.push(port) } else { failed.push(port.to_string()) }
        }
        // Wait for all nodes, so that a following `create` can reach them.
        let answers = |port: &u16| {
            self.query(*port, &["PING"]).map_or_else(|error| error.is_authentication(), |_| true)
        };
        wait_until(START, || started.iter().all(answers));
        failed.extend(started.iter().filter(|port| !answers(port)).map(u16::to_string));
        failed.sort();
        if failed.is_empty() {
            return Ok(());
        }
        let last = |port: &String| {
            let log = fs::read_to_string(format!("{port}.log")).ok()?;
            Some(format!("\n{port}.log: {}", log.lines().last().unwrap_or("it is empty")))
        };
        let lines: String = failed.iter().filter_map(last).collect();
        Err(format!("not started: {}{lines}{taken}", failed.join(", ")))
    }

    /// Advice for the user if `port` is in use.
    fn advice(&self, port: u16) -> Option<String> {
        let error = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).err()?;
        let bus =
            port.checked_sub(BUS_PORT_OFFSET).filter(|clients| self.ports().any(|p| p == *clients));
        let use_of = bus.map_or(String::new(), |clients| format!(" (the bus port of {clients})"));
        let outgoing = match ephemeral_ports() {
            Some(range) if range.contains(&port) => {
                // With this base port, the highest bus port is below the range.
                let most = range.start().saturating_sub(BUS_PORT_OFFSET + self.nodes + 1);
                format!(
                    "; an outgoing connection may hold it, since {} to {} are ephemeral ports: \
                     set PORT={most} or less in {SETTINGS} to avoid them",
                    range.start(),
                    range.end()
                )
            }
            _ => String::new(),
        };
        Some(format!(
            "\nport {port}{use_of}: {error}; stop the process that uses it (see `ss -tanp \
             'sport = :{port}'`), or choose another PORT in {SETTINGS}{outgoing}"
        ))
    }

    fn create(&self, yes: bool) -> Result<(), String> {
        let mut words = vec![String::from("create")];
        words.extend(self.ports().map(|port| format!("{}:{port}", self.host)));
        words.extend([String::from("--replicas"), self.replicas.to_string()]);
        if yes {
            words.push(String::from("--yes"));
        }
        words.extend(self.connection_options());
        // The tool has already printed its error.
        (crate::cluster::main(&words) == ExitCode::SUCCESS).then_some(()).ok_or_else(String::new)
    }

    /// The credentials and TLS options for `holdfast cli` and `holdfast cluster`.
    fn connection_options(&self) -> Vec<String> {
        let mut options = self.tls.to_args();
        let Some(Credentials { user, password }) = &self.connector.credentials else {
            return options;
        };
        let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
        options.extend(["--no-auth-warning".into(), "-a".into(), text(password)]);
        options.extend(user.iter().flat_map(|user| ["--user".into(), text(user)]));
        options
    }

    fn query(&self, port: u16, words: &[&str]) -> Result<String, Error> {
        self.connector.query_text((&*self.host, port), words)
    }

    /// Sends SHUTDOWN to all nodes before waiting for any, since each saves its data first.
    fn stop(&self) -> Result<(), String> {
        let (mut ending, mut refused) = (Vec::new(), Vec::new());
        for port in self.ports() {
            println!("Stopping {port}");
            match self.shut_down(port) {
                Ok(pid) => ending.push((port, format!("/proc/{pid}"))),
                Err(error) => {
                    eprintln!("{}", error.with_advice("-a"));
                    refused.extend((!is_not_listening(&error)).then(|| port.to_string()));
                }
            }
        }
        wait_until(STOP, || !ending.iter().any(|(_, path)| Path::new(path).exists()));
        let left: Vec<String> = ending
            .iter()
            .filter(|(_, path)| Path::new(path).exists())
            .map(|(port, _)| port.to_string())
            .chain(refused)
            .collect();
        if left.is_empty() {
            return Ok(());
        }
        Err(format!("nodes still running: {}", left.join(", ")))
    }

    /// Returns the pid of the process that has been told to stop.
    fn shut_down(&self, port: u16) -> Result<u64, Error> {
        let mut connection = self.connector.connect((&*self.host, port))?;
        let pid = Info(connection.query_text(&["INFO", "server"])?).number("process_id");
        let missing = || Error::Unexpected(connection.endpoint().clone(), "no process_id".into());
        let pid = pid.ok_or_else(missing)?;
        // SHUTDOWN replies by closing the connection. NOW skips waiting for replicas.
        match connection.query(&["SHUTDOWN", "SAVE", "NOW"]) {
            Ok(_) | Err(Error::Io(..)) => Ok(pid),
            Err(error) => Err(error),
        }
    }

    fn watch(&self) -> Result<(), String> {
        loop {
            let text =
                self.query(self.port + 1, &["CLUSTER", "NODES"]).unwrap_or_else(|e| e.to_string());
            let lines: Vec<&str> = text.lines().take(30).collect();
            // Move the cursor home and clear the screen.
            println!("\x1b[H\x1b[2J{}\n{}", date(), lines.join("\n"));
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    fn tail(&self, id: &str) -> Result<(), String> {
        let id: u16 = id.parse().map_err(|_| format!("'{id}' is not a node number"))?;
        follow(&[format!("{}.log", self.port.saturating_add(id))])
    }

    fn tail_all(&self) -> Result<(), String> {
        follow(&self.ports().map(|port| format!("{port}.log")).collect::<Vec<_>>())
    }

    fn call(&self, command: &[&str]) -> Result<(), String> {
        let mut failed = Vec::new();
        for port in self.ports() {
            let mut words = self.connection_options();
            words.extend(["-h", &self.host, "-p", &port.to_string()].map(String::from));
            words.extend(command.iter().map(|word| word.to_string()));
            let words: Vec<Vec<u8>> = words.into_iter().map(String::into_bytes).collect();
            if cli::main(&words) != ExitCode::SUCCESS {
                failed.push(port.to_string());
            }
        }
        if !failed.is_empty() {
            return Err(format!("The command failed on these ports: {}.", failed.join(", ")));
        }
        Ok(())
    }

    /// Removes the files of nodes on any port.
    fn clean(&self, only_logs: bool) -> Result<(), String> {
        let running: Vec<String> = self
            .ports()
            // A server that is loading, or refuses the password, runs too.
            .filter(|port| {
                !self.query(*port, &["PING"]).is_err_and(|error| is_not_listening(&error))
            })
            .map(|port| port.to_string())
            .collect();
        // The command confirms the loss of the logs, and of the data of nodes that have stopped.
        let proof = Proof::requested(running.is_empty() || only_logs).ok_or_else(|| {
            format!("nodes still running: {}; stop them first", running.join(", "))
        })?;
        let all = [
            ("", ".log"),
            ("appendonlydir-", ""),
            ("dump-", ".rdb"),
            ("events-", ".log"),
            ("nodes-", ".conf"),
            ("replicas-", ".conf"),
        ];
        for (begin, end) in if only_logs { &all[..1] } else { &all[..] } {
            println!("Cleaning {begin}*{end}");
            remove(begin, end, &proof)?;
        }
        Ok(())
    }
}

/// Whether no server has the port. A timeout or a failed TLS handshake does not show that.
fn is_not_listening(error: &Error) -> bool {
    matches!(error, Error::Connect(_, cause) if cause.kind() == io::ErrorKind::ConnectionRefused)
}

/// Removes files named `<begin><port><end>`, with their lock files and backup copies.
fn remove(begin: &str, end: &str, _proof: &Proof) -> Result<(), String> {
    let at = |error: io::Error| error.to_string();
    for entry in fs::read_dir(".").map_err(at)? {
        let entry = entry.map_err(at)?;
        let name = entry.file_name();
        // Lock files are hidden, and use `%` in place of `/`.
        let name = name.to_str().and_then(|name| name.trim_start_matches('.').split('%').next());
        let Some(name) = name else { continue };
        let middle = name.strip_prefix(begin).and_then(|rest| {
            let rest = rest.strip_suffix(".lock").unwrap_or(rest);
            rest.strip_suffix(end)
        });
        // Copies of replaced data are named after the dump.
        let port = middle.and_then(|text| text.split("-discarded-").next()?.split("-kept-").next());
        if port.is_none_or(|port| port.parse::<u16>().is_err()) {
            continue;
        }
        let path = entry.path();
        let is_dir = entry.file_type().map_err(at)?.is_dir();
        let removed = if is_dir { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        removed.map_err(at)?;
    }
    Ok(())
}

/// The kernel's ephemeral port range.
fn ephemeral_ports() -> Option<RangeInclusive<u16>> {
    let text = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").ok()?;
    let mut words = text.split_whitespace().map_while(|word| word.parse().ok());
    Some(words.next()?..=words.next()?)
}

fn follow(files: &[String]) -> Result<(), String> {
    Err(format!("tail: {}", Command::new("tail").arg("-f").args(files).exec()))
}

/// The time of day in UTC.
fn date() -> String {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let seconds = now.map_or(0, |since| since.as_secs()) % 86_400;
    format!("{:02}:{:02}:{:02} UTC", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_those_of_the_classic_script() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("config.sh");
        let standard = Settings::read(&file).expect("none is needed");
        assert_eq!(standard.ports().collect::<Vec<_>>(), (30_001..=30_006).collect::<Vec<_>>());
        let text = "# mine\nPORT=7000 # first\nNODES=\"3\"\nexport REPLICAS=0\nBIN_PATH=/x\n\
                    ADDITIONAL_OPTIONS='--save 60 1'\nif true; then\n";
        fs::write(&file, text).expect("a file");
        let settings = Settings::read(&file).expect("they are right");
        assert_eq!(settings.ports().collect::<Vec<_>>(), [7001, 7002, 7003]);
        assert_eq!(
            (settings.replicas, settings.more),
            (0, vec!["--save".into(), "60".into(), "1".into()])
        );
        for wrong in ["NODES=0", "NODES=x", "PORT=60000", "NODES=5000", "PORT=$((1+1))"] {
            fs::write(&file, wrong).expect("a file");
            assert!(Settings::read(&file).is_err(), "{wrong}");
        }
    }
}
