//! An HTTP/1.1 server on a thread of its own, for the metrics port and the dashboard.
//!
//! This is the only crate that depends on tokio. The number of connections, the size of a request
//! and the time to send it are bounded. A new connection is always accepted: at the limit it
//! replaces the one that has been quiet for longest, so idle and slow clients cannot lock out
//! others.
#![forbid(unsafe_code)]

mod connection;
pub mod exporter;
mod listener;
#[cfg(test)]
mod tests;

pub use axum;
pub use tokio::{sync, time};

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use sync::oneshot;

/// The client's address. A handler gets it as `Extension<Peer>`.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// A running server. Dropping it closes its listeners and connections.
#[must_use = "the server stops when it is dropped"]
pub struct Server {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

/// What the clients of one server may use.
#[derive(Clone, Copy)]
struct Limits {
    connections: usize,
    /// The time to send the headers, including any idle time before them, and again for the body.
    timeout: Duration,
    /// The size of the headers, and of the body.
    bytes: usize,
}

/// The connections fit into the file descriptors that a server reserves beyond `maxclients`.
const LIMITS: Limits =
    Limits { connections: 32, timeout: Duration::from_secs(10), bytes: 64 << 10 };

/// Serves `router` on a new thread called `name`.
///
/// # Errors
/// The thread or its event loop cannot be created.
pub fn serve(name: &str, listeners: Vec<TcpListener>, router: axum::Router) -> io::Result<Server> {
    serve_within(LIMITS, name, listeners, router)
}

fn serve_within(
    limits: Limits,
    name: &str,
    listeners: Vec<TcpListener>,
    router: axum::Router,
) -> io::Result<Server> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(limits.connections)
        .thread_name(name)
        .build()?;
    let connections = Arc::new(listener::Connections::new(router, limits));
    for listener in listeners {
        listener.set_nonblocking(true)?;
        let _context = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        runtime.spawn(Arc::clone(&connections).accept_from(listener));
    }
    let (stop, stopped) = oneshot::channel();
    let thread = thread::Builder::new().name(name.into()).spawn(move || {
        let _ = runtime.block_on(stopped);
        // Closes the sockets, without waiting for work that `blocking` has started.
        runtime.shutdown_background();
    })?;
    Ok(Server { running: Some((stop, thread)) })
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            // The panic hook has reported a panic already.
            let _ = thread.join();
        }
    }
}

/// Runs `work` on another thread, so that the server keeps answering. Call it from a handler.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The server is stopping, and is about to drop the caller.
        Err(Err(_)) => std::future::pending().await,
    }
}
