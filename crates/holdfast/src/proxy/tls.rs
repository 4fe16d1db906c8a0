//! The TLS options of a standalone proxy, whose two sides use TLS independently.

use driver::{LogSink, TlsContext};
use machine::{ClientAuth, Level, ListenOn, TlsIdentity, TlsSettings};
use proxy::Frontend;

/// The options for the side that clients connect to.
#[derive(clap::Args, Debug)]
#[command(next_help_heading = "TLS for clients", about = None, long_about = None)]
pub(super) struct ListenerOptions {
    /// Accept only TLS clients, and present this certificate to them
    #[arg(long, value_name = "FILE", requires = "tls_key_file", conflicts_with = "sentinel")]
    tls_cert_file: Option<String>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_key_file: Option<String>,
    /// Whether clients must present a certificate that --cacert verifies
    #[arg(long, value_name = "MODE", default_value = "yes", requires = "tls_cert_file")]
    #[arg(value_parser = ["yes", "no", "optional"])]
    tls_auth_clients: String,
}

/// The loaded certificates of a proxy. The default uses no TLS.
#[derive(Clone, Default)]
pub(crate) struct ProxyTls {
    pub(super) context: TlsContext,
    settings: Option<TlsSettings>,
}

impl ProxyTls {
    /// Reads the files that the options name.
    pub(super) fn load(
        clients: &ListenerOptions,
        servers: &client::TlsOptions,
    ) -> Result<Self, String> {
        if !servers.tls && clients.tls_cert_file.is_none() {
            return Ok(ProxyTls::default());
        }
        if servers.insecure || servers.sni.is_some() {
            return Err(String::from(
                "the proxy does not support --insecure and --sni: it verifies servers by \
                 --cacert, and sends their host names",
            ));
        }
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        let identity = |cert, key| TlsIdentity {
            cert_file: text(cert),
            key_file: text(key),
            key_pass: String::new(),
        };
        let settings = TlsSettings {
            server: identity(&clients.tls_cert_file, &clients.tls_key_file),
            client: identity(&servers.cert, &servers.key),
            ca_cert_file: text(&servers.cacert),
            ca_cert_dir: text(&servers.cacertdir),
            auth_clients: match clients.tls_auth_clients.as_str() {
                "no" => ClientAuth::No,
                "optional" => ClientAuth::Optional,
                _ => ClientAuth::Yes,
            },
            ciphers: text(&servers.tls_ciphers),
            ciphersuites: text(&servers.tls_ciphersuites),
            connects: servers.tls,
            ..TlsSettings::default()
        };
        let needs_ca = servers.tls || settings.auth_clients != ClientAuth::No;
        if needs_ca && servers.cacert.is_none() && servers.cacertdir.is_none() {
            return Err(String::from(
                "--tls and client certificates require --cacert or --cacertdir",
            ));
        }
        let context = TlsContext::default();
        context.load(&settings).map_err(|why| format!("Failed to configure TLS: {why}"))?;
        Ok(ProxyTls { context, settings: Some(settings) })
    }

    /// Whether either side uses TLS.
    pub(super) fn is_on(&self) -> bool {
        self.settings.is_some()
    }

    /// Whether connections to servers use TLS.
    pub(super) fn connects(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.connects)
    }

    /// Whether there is a certificate for the clients.
    pub(super) fn listens(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| !settings.server.cert_file.is_empty())
    }

    /// Makes a frontend's TCP listeners use TLS, if they should.
    pub(super) fn secure(&self, front: &mut Frontend) {
        if !self.listens() {
            return;
        }
        for (on, _) in &mut front.listen {
            if let ListenOn::Tcp(address) = *on {
                *on = ListenOn::Tls(address);
            }
        }
    }

    /// Reads the files again. Invalid ones change nothing.
    pub(super) fn reload(&self, log: &mut LogSink) {
        match self.settings.as_ref().map(|settings| self.context.load(settings)) {
            None => {}
            Some(Ok(_)) => log(Level::Notice, "Reloaded the TLS certificates"),
            Some(Err(why)) => log(
                Level::Warning,
                &format!("Failed to configure TLS: {why}. Keeping the previous configuration"),
            ),
        }
    }
}
