//! Host name resolution, on threads: a slow name server delays no other name.
//!
//! A look-up can take longer than the connection attempt that needs it, for example five seconds
//! when the first name server is silent. The result is therefore kept, and while look-ups of a name
//! are slow, the next attempt gets the previous result at once. A failed look-up discards it.

use crate::notifications::{Notification, Notifier};
use crate::offload::AbortOnPanic;
use machine::Token;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// A look-up that takes longer than this is slow.
const SLOW: Duration = Duration::from_millis(100);
/// How long a result may stand in for a slow look-up.
const MAX_AGE: Duration = Duration::from_secs(300);

/// The look-ups of one driver.
#[derive(Clone, Default)]
pub(crate) struct Resolver(Arc<Mutex<Cache>>);

impl Resolver {
    /// Answers with a [`Notification::Resolved`], now or later.
    pub(crate) fn resolve(&self, token: Token, host: String, notifier: &Notifier) {
        let request = self.cache().request(&host, token, Instant::now());
        if let Some(addresses) = request.cached {
            notifier.send(Notification::Resolved(token, addresses));
        }
        if !request.starts_lookup {
            return;
        }
        let (resolver, name, reports) = (self.clone(), host.clone(), notifier.clone());
        let spawned = thread::Builder::new().name("resolve".into()).spawn(move || {
            let _guard = AbortOnPanic;
            resolver.finish(&name, &look_up(&name), &reports);
        });
        if spawned.is_err() {
            self.finish(&host, &[], notifier);
        }
    }

    fn finish(&self, host: &str, addresses: &[IpAddr], notifier: &Notifier) {
        let waiting = self.cache().finish(host, addresses, Instant::now());
        for token in waiting {
            notifier.send(Notification::Resolved(token, addresses.to_vec()));
        }
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn look_up(host: &str) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    for address in (host, 0).to_socket_addrs().into_iter().flatten() {
        if !addresses.contains(&address.ip()) {
            addresses.push(address.ip());
        }
    }
    addresses
}

/// At most one running look-up and one result for each name.
#[derive(Default)]
struct Cache {
    running: BTreeMap<String, Lookup>,
    results: BTreeMap<String, Resolved>,
}

struct Lookup {
    started: Instant,
    waiting: Vec<Token>,
}

struct Resolved {
    addresses: Vec<IpAddr>,
    at: Instant,
    was_slow: bool,
}

/// How a request is served.
#[derive(PartialEq, Eq, Debug)]
struct Request {
    /// The immediate answer; without one, the request waits for the look-up.
    cached: Option<Vec<IpAddr>>,
    starts_lookup: bool,
}

impl Cache {
    fn request(&mut self, host: &str, token: Token, now: Instant) -> Request {
        let starts_lookup = !self.running.contains_key(host);
        let new = Lookup { started: now, waiting: Vec::new() };
        let lookup = self.running.entry(host.into()).or_insert(new);
        let is_slow = now - lookup.started > SLOW;
        let usable = |result: &&Resolved| (is_slow || result.was_slow) && now - result.at < MAX_AGE;
        let cached = self.results.get(host).filter(usable).map(|result| result.addresses.clone());
        if cached.is_none() {
            lookup.waiting.push(token);
        }
        Request { cached, starts_lookup }
    }

    /// Records a result and returns the requests that wait for it.
    fn finish(&mut self, host: &str, addresses: &[IpAddr], now: Instant) -> Vec<Token> {
        let Some(lookup) = self.running.remove(host) else { return Vec::new() };
        self.results.retain(|name, result| name != host && now - result.at < MAX_AGE);
        if !addresses.is_empty() {
            let was_slow = now - lookup.started > SLOW;
            let result = Resolved { addresses: addresses.to_vec(), at: now, was_slow };
            self.results.insert(host.into(), result);
        }
        lookup.waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOUND: [IpAddr; 1] = [IpAddr::V4(std::net::Ipv4Addr::LOCALHOST)];

    #[test]
    fn a_late_result_serves_the_next_attempt() {
        let (mut cache, start) = (Cache::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let waits = |starts_lookup| Request { cached: None, starts_lookup };
        assert_eq!(cache.request("db", Token(1), at(0)), waits(true));
        assert_eq!(cache.request("db", Token(2), at(3)), waits(false));
        assert_eq!(cache.finish("db", &FOUND, at(5)), [Token(1), Token(2)]);
        let served = Request { cached: Some(FOUND.into()), starts_lookup: true };
        assert_eq!(cache.request("db", Token(3), at(6)), served);
        // The name is gone, and its address may belong to another server by now.
        assert_eq!(cache.finish("db", &[], at(11)), []);
        assert_eq!(cache.request("db", Token(4), at(12)), waits(true));
    }

    #[test]
    fn a_fast_name_server_is_always_asked() {
        let (mut cache, start) = (Cache::default(), Instant::now());
        cache.request("db", Token(1), start);
        cache.finish("db", &FOUND, start);
        assert_eq!(cache.request("db", Token(2), start).cached, None);
        let later = start + Duration::from_secs(1);
        assert_eq!(cache.request("db", Token(3), later).cached, Some(FOUND.into()));
        assert_eq!(cache.request("db", Token(4), start + MAX_AGE).cached, None);
    }
}
