//! Accepts connections, and keeps their number within the limit.

use crate::connection::{self, Activity};
use crate::{Limits, Peer};
use axum::Router;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

/// The delay after a failed accept, which would otherwise spin while file descriptors are short.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The connections of all listeners of a server.
pub(crate) struct Connections {
    router: Router,
    limits: Limits,
    open: Mutex<Vec<(Arc<Activity>, JoinHandle<()>)>>,
}

impl Connections {
    pub(crate) fn new(router: Router, limits: Limits) -> Self {
        Connections { router, limits, open: Mutex::default() }
    }

    /// Serves the clients of `listener` until the runtime stops.
    pub(crate) async fn accept_from(self: Arc<Self>, listener: TcpListener) {
        loop {
            let Ok((stream, address)) = listener.accept().await else {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            };
            let mut open = self.open.lock().await;
            open.retain(|(_, task)| !task.is_finished());
            if open.len() >= self.limits.connections
                && let Some(quietest) = (0..open.len()).min_by_key(|at| open[*at].0.priority())
            {
                open.remove(quietest).1.abort();
            }
            let (activity, router) = (Arc::new(Activity::new()), self.router.clone());
            let shared = Arc::clone(&activity);
            let serve = connection::serve(stream, Peer(address), shared, router, self.limits);
            open.push((activity, tokio::spawn(serve)));
            drop(open);
            // Lets this client's request be read before a burst of connections can replace it.
            tokio::task::yield_now().await;
        }
    }
}
