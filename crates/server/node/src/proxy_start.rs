//! Starts the proxy of a running server, for `CONFIG SET proxy-port`. The process does that,
//! because the proxy needs a thread and file descriptors.

use config::{Change, Config, ConfigSet};
use machine::{Address, ConnId, Out};

const DIRECTIVE: &str = "proxy-port";

/// Asks the process for a proxy with this configuration. The reply is a [`ProxyStartResult`].
pub struct StartProxy(pub Config);

/// The new proxy, or why it has not started.
pub type ProxyStartResult = Result<StartedProxy, String>;

/// A proxy, and the file descriptors that it leaves to the node.
pub struct StartedProxy {
    /// The proxy's machine.
    pub address: Address,
    /// The new `maxclients`.
    pub max_clients: u32,
    /// The descriptors that the node's clients may use.
    pub client_files: u64,
}

pub(crate) struct ProxyStart {
    /// The machine that handles [`StartProxy`].
    starter: Option<Address>,
    is_started: bool,
    /// The CONFIG SET that waits for the starter.
    pending: Option<ConfigSet>,
}

impl ProxyStart {
    pub(crate) fn new(is_started: bool) -> Self {
        ProxyStart { starter: None, is_started, pending: None }
    }

    pub(crate) fn set_starter(&mut self, starter: Address) {
        self.starter = Some(starter);
    }

    /// Whether a CONFIG SET that changes `old` into `new` needs a proxy to be started.
    ///
    /// # Errors
    /// Why the CONFIG SET is rejected.
    pub(crate) fn is_needed(
        &self,
        changes: &[Change],
        old: &Config,
        new: &Config,
    ) -> Result<bool, &'static str> {
        let port = new.cluster.ports.proxy;
        let is_unchanged = port == old.cluster.ports.proxy;
        if changes.iter().all(|(directive, _)| directive.name != DIRECTIVE)
            || is_unchanged && (self.is_started || port == 0)
        {
            Ok(false)
        } else if self.is_started {
            Err("the proxy is running. To move or close its port, restart the server")
        } else if port == 0 {
            Ok(false)
        } else if !new.cluster.enabled && !new.is_declared() {
            Err("only a cluster node or a server of a deployment has a proxy")
        } else if changes.len() > 1 {
            Err("cannot be set together with other directives")
        } else {
            Ok(true)
        }
    }

    /// Has the process start the proxy.
    ///
    /// # Errors
    /// Why the CONFIG SET is rejected.
    pub(crate) fn begin(
        &mut self,
        config: Config,
        request: ConfigSet,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        let starter = self.starter.ok_or("this process cannot start a proxy")?;
        if self.pending.is_some() {
            return Err("another client is starting the proxy");
        }
        self.pending = Some(request);
        out.send_message(starter, Box::new(StartProxy(config)));
        Ok(())
    }

    /// The proxy starts although its client has gone, but a later client must not get the reply.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        if let Some((client, _)) = self.pending.as_mut().filter(|(client, _)| *client == conn) {
            *client = ConnId(u32::MAX);
        }
    }

    /// Returns the CONFIG SET that has waited for this result.
    pub(crate) fn finish(&mut self, result: &ProxyStartResult) -> Option<ConfigSet> {
        self.is_started = result.is_ok();
        self.pending.take()
    }
}
