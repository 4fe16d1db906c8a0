//! The metrics port: `/metrics` for Prometheus, and `/healthz` and `/readyz` for probes.
//!
//! For each request, `source` asks a state machine for its [`Status`]. `translate` turns the fields
//! into the metrics that `metrics.txt` lists, and `families` encodes them. Only producing the
//! fields takes time on the machine's thread.

mod families;
mod source;
mod table;
#[cfg(test)]
mod tests;
mod translate;

pub use crate::Server;
pub use source::Answer;

use crate::Peer;
use crate::axum::extract::State;
use crate::axum::http::{StatusCode, header};
use crate::axum::response::{IntoResponse, Response};
use crate::axum::routing::get;
use crate::axum::{Extension, Router};
use machine::{Detail, Status};
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use source::Source;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

/// The kind of process that is described.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// A server or Sentinel.
    Server,
    /// A proxy, which dashboards for Redis must not list.
    Proxy,
}

/// How long the event loop may take to answer.
#[derive(Clone, Copy)]
struct Timeouts {
    /// For metrics and readiness: half of Prometheus's default timeout.
    answer: Duration,
    /// For liveness. A restart loses data, so this outlasts any slow command.
    stall: Duration,
}

const TIMEOUTS: Timeouts =
    Timeouts { answer: Duration::from_secs(5), stall: Duration::from_secs(120) };

const PROTECTED: &str = "Protected mode is enabled and the default user has no password, so \
    metrics are served only on the loopback interface. Set a password, or 'protected-mode no'.\n";

/// The endpoints of one process. It starts no thread until it serves a listener.
#[derive(Clone)]
pub struct Exporter {
    program: Program,
    source: Arc<Source>,
}

impl Exporter {
    /// `request` passes an [`Answer`] to the machine's thread without waiting for it.
    pub fn new(program: Program, request: impl Fn(Detail, Answer) + Send + Sync + 'static) -> Self {
        Exporter { program, source: Arc::new(Source::new(Box::new(request), TIMEOUTS)) }
    }

    /// Serves the endpoints until the result is dropped.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn serve(&self, listeners: Vec<TcpListener>) -> io::Result<Server> {
        crate::serve("metrics", listeners, self.routes())
    }

    fn routes(&self) -> Router {
        Router::new()
            .route("/metrics", get(metrics))
            .route("/healthz", get(liveness))
            .route("/readyz", get(readiness))
            .fallback(async || (StatusCode::NOT_FOUND, "Use /metrics, /healthz or /readyz.\n"))
            .with_state(self.clone())
    }
}

async fn metrics(
    State(exporter): State<Exporter>,
    Extension(Peer(peer)): Extension<Peer>,
) -> Response {
    let status = exporter.source.read(Detail::Statistics).await;
    let is_remote = !peer.ip().to_canonical().is_loopback();
    let is_public = !machine::is_private_address(peer.ip());
    let is_rejected = status
        .as_ref()
        .is_some_and(|status| is_remote && status.local_only || is_public && status.private_only);
    if is_rejected {
        return (StatusCode::FORBIDDEN, PROTECTED).into_response();
    }
    let text = translate::metrics(exporter.program, status.as_deref()).encode();
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
}

/// Never waits for the event loop, so that a slow command cannot make a probe time out.
async fn liveness(State(exporter): State<Exporter>) -> (StatusCode, String) {
    verdict(exporter.source.is_stalled().await.then_some("event loop stalled"))
}

async fn readiness(State(exporter): State<Exporter>) -> (StatusCode, String) {
    let status: Option<Arc<Status>> = exporter.source.read(Detail::Readiness).await;
    verdict(status.map_or(Some("event loop not responding"), |status| status.not_ready))
}

fn verdict(problem: Option<&str>) -> (StatusCode, String) {
    match problem {
        None => (StatusCode::OK, String::from("ok\n")),
        Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, format!("{problem}\n")),
    }
}
