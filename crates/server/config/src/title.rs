//! The process title.

use super::Config;

/// `proc-title-template`, filled in.
pub fn title(config: &Config) -> String {
    let process = &config.process;
    let first = config.bind.split_whitespace().next().unwrap_or("*").trim_start_matches('-');
    let address = match config.main_port() {
        0 if !process.unixsocket.is_empty() => process.unixsocket.clone(),
        port => format!("{first}:{port}"),
    };
    let (program, mode) = match (process.system.sentinel, config.cluster.enabled) {
        (true, _) => ("redis-sentinel", "[sentinel]"),
        (false, true) => ("redis-server", "[cluster]"),
        (false, false) => ("redis-server", ""),
    };
    let title = process
        .system
        .title
        .replace("{title}", program)
        .replace("{listen-addr}", &address)
        .replace("{server-mode}", mode)
        .replace("{port}", &config.port.to_string())
        .replace("{tls-port}", &config.tls.port.to_string())
        .replace("{unixsocket}", &process.unixsocket)
        .replace("{config-file}", &process.source.path);
    String::from(title.trim_end())
}
