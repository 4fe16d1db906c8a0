//! Serves one connection: reads each request within the limits, and then runs its handler.

use crate::{Limits, Peer};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Whether a connection's handler is running, and when that last changed.
pub(crate) struct Activity(Mutex<(bool, Instant)>);

impl Activity {
    pub(crate) fn new() -> Self {
        Activity(Mutex::new((false, Instant::now())))
    }

    /// At the limit, the connection with the lowest priority is closed.
    pub(crate) fn priority(&self) -> (bool, Instant) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_handling(&self, handling: bool) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = (handling, Instant::now());
    }
}

/// Answers requests until the connection closes or exceeds a limit.
pub(crate) async fn serve(
    stream: TcpStream,
    peer: Peer,
    activity: Arc<Activity>,
    router: Router,
    limits: Limits,
) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(|request| async {
        let mut request = match read_body(request, limits).await {
            Ok(request) => request,
            Err(status) => return Ok(status.into_response()),
        };
        request.extensions_mut().insert(peer);
        activity.set_handling(true);
        let response: Result<Response, Infallible> = router.call(request).await;
        activity.set_handling(false);
        response
    });
    // An error here or below concerns this client alone.
    let _ = stream.set_nodelay(true);
    let _ = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.timeout)
        .max_buf_size(limits.bytes)
        .max_header_size(limits.bytes)
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

/// Reads the whole body, so that no handler waits for a client.
async fn read_body(
    request: Request<Incoming>,
    limits: Limits,
) -> Result<Request<Body>, StatusCode> {
    let (head, body) = request.into_parts();
    match timeout(limits.timeout, to_bytes(Body::new(body), limits.bytes)).await {
        Ok(Ok(bytes)) => Ok(Request::from_parts(head, Body::from(bytes))),
        Ok(Err(_)) => Err(StatusCode::PAYLOAD_TOO_LARGE),
        Err(_) => Err(StatusCode::REQUEST_TIMEOUT),
    }
}
