//! redis-cli's TLS options, and the handshake that they configure.

use crate::{OptionsError, password, reason};
use std::io::{self, ErrorKind, IsTerminal};
use std::net::TcpStream;

/// The parsed TLS options. As in redis-cli, the others have no effect without `--tls`.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(about = None, long_about = None)]
pub struct TlsOptions {
    /// Connect with TLS
    #[arg(long)]
    pub tls: bool,
    /// CA certificates that verify the server, instead of the system's
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<String>,
    /// Directory of CA certificates, indexed by `openssl rehash`
    #[arg(long, value_name = "DIRECTORY")]
    pub cacertdir: Option<String>,
    /// Client certificate
    #[arg(long, value_name = "FILE")]
    pub cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE")]
    pub key: Option<String>,
    /// Server name to send in the handshake, instead of the host name. With the system's CAs, the
    /// certificate must have this name
    #[arg(long, value_name = "HOST")]
    pub sni: Option<String>,
    /// Do not verify the server's certificate
    #[arg(long)]
    pub insecure: bool,
    /// TLS 1.2 ciphers, as an OpenSSL cipher string
    #[arg(long, value_name = "LIST")]
    pub tls_ciphers: Option<String>,
    /// TLS 1.3 cipher suites, separated by colons
    #[arg(long, value_name = "LIST")]
    pub tls_ciphersuites: Option<String>,
}

impl TlsOptions {
    /// The field of an option that has a value.
    pub(crate) fn value_mut(&mut self, name: &str) -> Option<&mut Option<String>> {
        Some(match name {
            "--cacert" => &mut self.cacert,
            "--cacertdir" => &mut self.cacertdir,
            "--cert" => &mut self.cert,
            "--key" => &mut self.key,
            "--sni" => &mut self.sni,
            "--tls-ciphers" => &mut self.tls_ciphers,
            "--tls-ciphersuites" => &mut self.tls_ciphersuites,
            _ => return None,
        })
    }

    /// The same options as command-line arguments.
    pub fn to_args(&self) -> Vec<String> {
        let flags = [("--tls", self.tls), ("--insecure", self.insecure)];
        let mut args: Vec<_> =
            flags.iter().filter(|flag| flag.1).map(|flag| flag.0.into()).collect();
        let mut values = self.clone();
        for name in crate::ConnectionOptions::WITH_VALUE {
            let value = values.value_mut(name).and_then(Option::take);
            args.extend(value.into_iter().flat_map(|value| [name.into(), value]));
        }
        args
    }

    /// Reads the files, if TLS is enabled. On a terminal, prompts for a key's passphrase.
    pub fn load(&self) -> Result<Option<TlsConnector>, OptionsError> {
        if !self.tls {
            return Ok(None);
        }
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        let (cert_file, key_file) = (text(&self.cert), text(&self.key));
        let mut key_pass = String::new();
        if io::stdin().is_terminal() && tls::is_encrypted_key(&key_file) {
            key_pass = String::from_utf8_lossy(&password::ask("Enter PEM pass phrase: ")?).into();
        }
        let options = tls::ClientOptions {
            ca_cert_file: text(&self.cacert),
            ca_cert_dir: text(&self.cacertdir),
            identity: tls::TlsIdentity { cert_file, key_file, key_pass },
            insecure: self.insecure,
            ciphers: text(&self.tls_ciphers),
            ciphersuites: text(&self.tls_ciphersuites),
        };
        let client = options.load().map_err(OptionsError::Tls)?;
        Ok(Some(TlsConnector { client, sni: self.sni.clone() }))
    }
}

/// Loaded TLS options.
#[derive(Clone, Debug)]
pub struct TlsConnector {
    client: tls::Client,
    sni: Option<String>,
}

impl TlsConnector {
    pub(crate) fn handshake(&self, socket: TcpStream, host: &str) -> io::Result<tls::Stream> {
        let session = self.client.connect(Some(self.sni.as_deref().unwrap_or(host)))?;
        tls::Stream::new(socket, session).map_err(|error| {
            let advice = match error.kind() {
                _ if tls::is_untrusted(&error) => "; give the server's CA with --cacert",
                ErrorKind::InvalidData => "",
                _ => "; check that it is a TLS port, and whether it requires --cert and --key",
            };
            io::Error::other(format!("TLS handshake failed: {}{advice}", reason(&error)))
        })
    }
}
