//! The metrics port of `backup create --follow` and `mirror`.

use super::{Error, Result};
use http_server::Server;
use http_server::axum::{Router, routing::get};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

/// A name, its value and its description.
pub(super) type Metric = (&'static str, f64, &'static str);

pub(super) fn listen(address: SocketAddr) -> Result<TcpListener> {
    let failed =
        |error| Error::Refused(format!("cannot listen on {address}: {}", client::reason(&error)));
    // `[::]` means all addresses, also on a host without IPv6.
    let any_ipv4 = (address.ip() == Ipv6Addr::UNSPECIFIED)
        .then(|| SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port())));
    let candidates = Vec::from_iter([address].into_iter().chain(any_ipv4));
    TcpListener::bind(&candidates[..]).map_err(failed)
}

/// Serves what `read` returns, until the result is dropped.
pub(super) fn serve(
    listener: Option<TcpListener>,
    read: impl Fn() -> Vec<Metric> + Clone + Send + Sync + 'static,
) -> Result<Option<Server>> {
    let line = |(name, value, help): Metric| {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    };
    let page = move || std::future::ready(read().into_iter().map(line).collect::<String>());
    let serve = |listener| {
        http_server::serve("metrics", vec![listener], Router::new().route("/metrics", get(page)))
    };
    listener.map(serve).transpose().map_err(|error| Error::Refused(error.to_string()))
}
