//! The command-line arguments that name a deployment.

use crate::{Access, TIMEOUT, name};
use client::{Address, Code, ConnectionOptions, Credentials, address, wait_until};
use std::error::Error;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

const PROXY_HINT: &str = ". If that is a proxy port, give the server's client port instead";

/// Whether this is how a proxy port without a primary treats a request.
fn may_be_proxy(error: &client::Error) -> bool {
    matches!(error, client::Error::Io(..)) || error.cause().starts_with("MASTERDOWN")
}

/// The arguments that name a deployment and give access to it.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub struct Target {
    /// Any node of a cluster, a Sentinel, a primary or a replica
    #[arg(value_name = "HOST:PORT", required_unless_present = "uri")]
    #[arg(value_parser = |word: &str| address::parse_or(word, 6379))]
    node: Option<Address>,
    #[command(flatten)]
    sentinels: SentinelLogin,
    #[command(flatten)]
    connection: ConnectionOptions,
}

/// The arguments that give access to Sentinels.
#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub struct SentinelLogin {
    /// Password of the Sentinels, if it differs from that of the servers
    #[arg(long, value_name = "PASSWORD", allow_hyphen_values = true)]
    sentinel_pass: Option<OsString>,
    /// User to authenticate as on the Sentinels
    #[arg(long, value_name = "NAME", requires = "sentinel_pass")]
    sentinel_user: Option<OsString>,
}

impl SentinelLogin {
    /// `None` if the Sentinels accept the servers' credentials.
    pub fn credentials(&self) -> Option<Credentials> {
        self.sentinel_pass.clone().map(|password| Credentials {
            user: self.sentinel_user.clone().map(OsString::into_vec),
            password: password.into_vec(),
        })
    }
}

impl Target {
    /// The options that apply to every server.
    pub fn connection(&self) -> &ConnectionOptions {
        &self.connection
    }

    /// The first node, and how to connect to it and the others.
    ///
    /// # Errors
    /// The URI has no valid address, a TLS file is invalid, the password prompt failed, or the
    /// node cannot be read.
    pub fn resolve(&self) -> Result<(Address, Access), Box<dyn Error>> {
        self.resolve_within(Duration::ZERO)
    }

    /// The same for a node that may be starting: it has this much time to accept a connection.
    ///
    /// # Errors
    /// See [`Target::resolve`].
    pub fn resolve_within(&self, timeout: Duration) -> Result<(Address, Access), Box<dyn Error>> {
        let seed = match &self.node {
            Some(node) => node.clone(),
            None => self.connection.address()?.ok_or(client::Error::NoAddress)?,
        };
        let sentinel = self.sentinels.credentials();
        let access = Access::new(&self.connection.connector(TIMEOUT)?, sentinel);
        let unreadable = |error| {
            let hint = if may_be_proxy(&error) { PROXY_HINT } else { "" };
            format!("cannot read {}: {}{hint}", name(&seed), access.explain(&error))
        };
        let is_closed = || matches!(access.connect(&seed), Err(client::Error::Connect(..)));
        if !timeout.is_zero() {
            wait_until(timeout, || !is_closed());
        }
        let mut connection = access.connect(&seed).map_err(unreadable)?;
        // A proxy answers INFO with that of one of its servers.
        if connection
            .query(&["EVENTLOG", "GET", "1"])
            .is_err_and(|error| error.is(Code::NotThroughProxy))
        {
            return Err(format!("{} is a proxy; give the address of a node", name(&seed)).into());
        }
        Ok((seed, access))
    }
}
