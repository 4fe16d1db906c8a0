//! Opens frontends at startup, and applies reloads and the settings of an embedding node.

use super::Relay;
use crate::pools::Pool;
use crate::relay::config::{BackendConfig, Frontend, Seeds};
use crate::relay::login::Login;
use connector::ProxyTransport;
use machine::{Level, Out};

impl Relay {
    /// Opens a frontend, and returns its index.
    pub(super) fn open(&mut self, frontend: &Frontend, out: &mut Out) -> u16 {
        let front = self.backends.add(&frontend.servers, &mut self.links);
        self.frontends.add(frontend.clone(), out);
        if let Some(state) = self.backends[front].pool() {
            state.preconnect(&mut self.links, out);
        }
        if let BackendConfig::Pool(pool) = &frontend.servers {
            self.configure_migration(front, pool, true, out);
        }
        front
    }

    /// Applies a reloaded configuration. Clients stay connected; those of a removed frontend are
    /// served until they disconnect.
    pub(super) fn reload(&mut self, settings: Result<Vec<Frontend>, String>, out: &mut Out) {
        let frontends = match settings {
            Ok(frontends) => frontends,
            Err(why) => {
                let text = format_args!("{why}. Keeping the previous configuration");
                return out.log(Level::Warning, text);
            }
        };
        let old = self.frontends.all().to_vec();
        let earlier_listeners = self.frontends.total_listeners();
        for (frontend, front) in old.iter().zip(0..) {
            if !frontends.iter().any(|new| new.name() == frontend.name()) {
                self.frontends.unlisten(front, out);
            }
        }
        for frontend in frontends {
            if let Some(front) = old.iter().position(|old| old.name() == frontend.name()) {
                self.replace(front as u16, frontend, out);
            } else {
                self.open(&frontend, out);
            }
        }
        self.frontends.set_fallbacks(earlier_listeners, &old);
        out.log(Level::Notice, format_args!("Configuration reloaded"));
    }

    /// Follows a change of TLS on the node that embeds this proxy. Connections stay open.
    pub(super) fn set_transport(&mut self, transport: ProxyTransport, out: &mut Out) {
        self.links.set_tls(transport.connects_with_tls);
        if let Some(cluster) = self.backends[0].cluster_mut() {
            cluster.set_seed_port(transport.node_port);
        }
        self.frontends.set_tls_mode(transport.listener, out);
    }

    fn replace(&mut self, front: u16, frontend: Frontend, out: &mut Out) {
        self.frontends.update_listeners(front, &frontend, out);
        let changed = (self.frontends[front].servers != frontend.servers).then(|| frontend.clone());
        self.frontends.set(front, frontend);
        if let Some(Frontend { servers: BackendConfig::Pool(pool), .. }) = &changed {
            self.backends.replace_pool(front, pool, &mut self.links);
            for client in self.clients.of_frontend(front) {
                let protocol = self.links.login(client.login).protocol;
                let login =
                    self.links.logins().acquire(&Login { protocol, ..Login::of_pool(pool) });
                self.links.logins().release(std::mem::replace(&mut client.login, login));
            }
            self.configure_migration(front, pool, false, out);
            if let Some(state) = self.backends[front].pool() {
                state.preconnect(&mut self.links, out);
            }
        }
    }

    /// Applies a pool's `cluster` directive. A pool that `is_new` may already have been migrated.
    fn configure_migration(&mut self, front: u16, pool: &Pool, is_new: bool, out: &mut Out) {
        if pool.cluster.is_empty() {
            let serving = self.migrations.serving_frontend(front);
            if let Some(to) = self.migrations.remove(front, out)
                && let Some(cluster) = self.backends[to].cluster_mut()
            {
                cluster.set_seeds(Seeds::default(), self.links.logins());
            }
            return self.move_clients(serving, front, out);
        }
        let to = self.migrations.destination(front).map(|(to, _)| to).unwrap_or_else(|| {
            let servers = BackendConfig::Cluster(Seeds::default());
            let to = self.open(&Frontend::new(Vec::new(), 0, servers), out);
            self.migrations.add(front, pool, to, is_new, out);
            to
        });
        // The pool's restrictions hold for its clients after the switch too.
        self.frontends.copy_limits(front, to);
        if let Some(cluster) = self.backends[to].cluster_mut() {
            let credentials = Login::of_pool(pool).credentials;
            cluster.set_seeds(
                Seeds { nodes: pool.cluster.clone(), credentials, ..Seeds::default() },
                self.links.logins(),
            );
        }
        if pool.servers.is_empty() {
            self.migrations.finish(front, out);
            self.move_clients(front, to, out);
        }
    }
}
