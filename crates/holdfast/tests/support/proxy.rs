//! Fixtures for the tests in the modules named `proxy`.

use testkit::{Server, TestDir, holdfast_command};

/// A proxy with these arguments.
pub(crate) fn proxy(arguments: &[&str]) -> Server {
    Server::run(TestDir::new(), |_, port| {
        holdfast_command(&[&["proxy"], arguments, &["--port", &port.to_string()]].concat())
    })
}

/// A proxy in twemproxy mode. `config` returns its `nutcracker.yml` for a port.
pub(crate) fn start_pool(config: impl FnOnce(u16) -> String) -> Server {
    Server::run(TestDir::new(), |dir, port| {
        std::fs::write(dir.file("nutcracker.yml"), config(port)).expect("a file");
        holdfast_command(&["proxy", &dir.file("nutcracker.yml").to_string_lossy()])
    })
}

/// The `nutcracker.yml` of one pool on a loopback port. `settings` are further lines such as
/// `hash: murmur`.
pub(crate) fn pool_config(port: u16, settings: &[&str], servers: &[u16]) -> String {
    let settings: String = settings.iter().map(|line| format!("  {line}\n")).collect();
    let servers: String = servers.iter().map(|at| format!("   - 127.0.0.1:{at}:1\n")).collect();
    format!("pool:\n  listen: 127.0.0.1:{port}\n  redis: true\n{settings}  servers:\n{servers}")
}
