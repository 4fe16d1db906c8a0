//! Starts the proxy of a running server at the node's request, as after `CONFIG SET proxy-port`.

use super::embedded;
use crate::server::Logs;
use config::Config;
use driver::{Driver, Mailboxes, Options, TlsContext};
use machine::{Address, Event, Instant, Machine, Now, Out};
use node::{ProxyStartResult, StartProxy, StartedProxy};
use std::sync::{Arc, OnceLock};
use std::thread;

/// The starter's address in the process.
const STARTER: Address = Address(4);

/// Starts the process's proxy. All clones share the proxy's address.
#[derive(Clone)]
pub(crate) struct Starter {
    post: Mailboxes,
    tls: TlsContext,
    logs: Logs,
    proxy: Arc<OnceLock<Address>>,
}

impl Starter {
    pub(crate) fn new(post: &Mailboxes, tls: &TlsContext, logs: &Logs) -> Self {
        Starter { post: post.clone(), tls: tls.clone(), logs: logs.clone(), proxy: Arc::default() }
    }

    /// The address of the proxy, if it has been started.
    pub(crate) fn proxy(&self) -> Option<Address> {
        self.proxy.get().copied()
    }

    /// Starts the proxy with a budget of `files` descriptors.
    pub(crate) fn start(&self, config: &Config, files: u64) -> Result<Address, String> {
        let log = self.logs.sink(self.logs.min_level()).map_err(|error| error.to_string())?;
        let address = embedded::start(config, files, (self.post.clone(), self.tls.clone()), log)?;
        Ok(*self.proxy.get_or_init(|| address))
    }

    /// Returns the address for [`StartProxy`]. The first message starts the starter's thread.
    pub(crate) fn on_demand(&self) -> Address {
        let starter = self.clone();
        self.post.start_on_demand(STARTER, move || {
            let thread = thread::Builder::new().name("proxy starter".into());
            if let Err(error) = thread.spawn(|| starter.run()) {
                eprintln!("holdfast: cannot start a thread for proxy-port: {error}");
            }
        });
        STARTER
    }

    fn run(self) {
        let options = Options {
            mailboxes: self.post.clone(),
            address: STARTER,
            measures_process: false,
            dir: None,
            ..Options::default()
        };
        driver::allocator::counted(|| {
            if let Err(error) = Driver::new(self, options).and_then(|mut driver| driver.run()) {
                eprintln!("holdfast: cannot start the proxy: {error}");
            }
        });
    }

    fn start_for_running_node(&self, mut config: Config) -> ProxyStartResult {
        let log = self.logs.sink(self.logs.min_level());
        let files = log.and_then(|mut log| embedded::reserve_files(&mut config, &mut log));
        let address = self.start(&config, files.map_err(|error| error.to_string())?)?;
        Ok(StartedProxy {
            address,
            max_clients: config.admission.max_clients,
            client_files: config.clients.possible,
        })
    }
}

impl Machine for Starter {
    fn handle(&mut self, _: Now, event: Event<'_>, out: &mut Out) {
        if let Event::Message { from, message } = event
            && let Ok(request) = message.downcast::<StartProxy>()
        {
            out.send_message(from, Box::new(self.start_for_running_node(request.0)));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
