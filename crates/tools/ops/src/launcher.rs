//! Starts whole deployments on one host, for trying Holdfast out and for development.
//!
//! [`up`] supervises its servers in the foreground; [`local`] is Redis's `create-cluster` script.

pub mod local;
pub mod up;

use client::{ConnectionOptions, Credentials, TlsOptions};

/// The credentials for servers that are started with these directives: from a connection option,
/// from `--requirepass` or from REDISCLI_AUTH, in this order.
fn credentials(
    options: &ConnectionOptions,
    directives: &[String],
) -> Result<Option<Credentials>, String> {
    match requirepass(directives).filter(|_| !options.has_password()) {
        Some(password) => Ok(Some(Credentials { user: None, password: password.into() })),
        None => options.credentials().map_err(|error| error.to_string()),
    }
}

/// The directives that make a server listen on `port`. With `--tls`, it uses only TLS, and the same
/// certificate and CA as the tool.
fn port_args(port: u16, tls: &TlsOptions) -> Vec<String> {
    if !tls.tls {
        return vec!["--port".into(), port.to_string()];
    }
    let ports = format!("--port 0 --tls-port {port} --tls-replication yes --tls-cluster yes");
    let mut args: Vec<String> = ports.split(' ').map(String::from).collect();
    for (directive, path) in [
        ("--tls-cert-file", &tls.cert),
        ("--tls-key-file", &tls.key),
        ("--tls-ca-cert-file", &tls.cacert),
        ("--tls-ca-cert-dir", &tls.cacertdir),
    ] {
        let Some(path) = path else { continue };
        // A server has its own working directory.
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
        args.extend([directive.into(), absolute.display().to_string()]);
    }
    for (directive, list) in
        [("--tls-ciphers", &tls.tls_ciphers), ("--tls-ciphersuites", &tls.tls_ciphersuites)]
    {
        args.extend(list.iter().flat_map(|list| [directive.into(), list.clone()]));
    }
    args
}

/// Fails if TLS is enabled without the files that servers need.
fn check_server_files(tls: &TlsOptions) -> Result<(), String> {
    let has_ca = tls.cacert.is_some() || tls.cacertdir.is_some();
    if tls.tls && !(has_ca && tls.cert.is_some() && tls.key.is_some()) {
        return Err("the servers need --cert, --key and --cacert to use TLS".into());
    }
    Ok(())
}

/// The value of the last `--requirepass`.
fn requirepass(directives: &[String]) -> Option<&str> {
    let pair = directives.windows(2).rfind(|pair| pair[0].eq_ignore_ascii_case("--requirepass"));
    pair.map(|pair| pair[1].as_str()).filter(|password| !password.is_empty())
}
