//! Gets the status of a state machine, and bounds the load that HTTP clients can put on it.
//!
//! Each endpoint has at most one unanswered request at the machine, and clients that wait at the
//! same time share the next answer. No client gets an answer that is older than its request.

use crate::exporter::Timeouts;
use crate::sync::Mutex;
use crate::sync::oneshot::{self, Receiver, error::TryRecvError};
use crate::time::{Instant, sleep_until, timeout};
use machine::{Detail, ProcessMetrics, Status};
use std::sync::Arc;
use std::time::Duration;

/// Takes the machine's status and the statistics of its process.
pub type Answer = Box<dyn FnOnce(&Status, &ProcessMetrics) + Send>;

type Request = Box<dyn Fn(Detail, Answer) + Send + Sync>;

/// The shortest time between two requests for statistics, which cost about as much as INFO ALL.
const STATISTICS_INTERVAL: Duration = Duration::from_millis(100);
/// Room for the fields of a server that has run about 200 different commands.
const FIELDS_CAPACITY: usize = 64 << 10;

pub(crate) struct Source {
    request: Request,
    timeouts: Timeouts,
    /// For each [`Detail`].
    exchanges: [Mutex<Exchange>; 2],
    liveness: Mutex<Option<Pending>>,
}

/// When a request was sent, and where its answer arrives.
type Pending = (Instant, Receiver<Status>);

#[derive(Default)]
struct Exchange {
    /// It outlives a client that times out or disconnects.
    pending: Option<Pending>,
    /// The latest answer, and when it was requested.
    latest: Option<(Instant, Arc<Status>)>,
}

impl Source {
    pub(crate) fn new(request: Request, timeouts: Timeouts) -> Self {
        Source { request, timeouts, exchanges: Default::default(), liveness: Mutex::default() }
    }

    /// The current status, or `None` if the machine does not answer in time.
    pub(crate) async fn read(&self, detail: Detail) -> Option<Arc<Status>> {
        timeout(self.timeouts.answer, self.read_since(Instant::now(), detail)).await.ok()?
    }

    async fn read_since(&self, arrival: Instant, detail: Detail) -> Option<Arc<Status>> {
        let mut exchange = self.exchanges[detail as usize].lock().await;
        loop {
            if let Some((sent, receiver)) = &mut exchange.pending {
                let answer = receiver.await.ok().map(|status| (*sent, Arc::new(status)));
                exchange.pending = None;
                exchange.latest = Some(answer?);
            }
            match &exchange.latest {
                Some((sent, status)) if *sent >= arrival => return Some(Arc::clone(status)),
                Some((sent, _)) if detail == Detail::Statistics => {
                    sleep_until(*sent + STATISTICS_INTERVAL).await;
                }
                _ => {}
            }
            exchange.pending = Some(self.send(detail));
        }
    }

    /// Whether the request of an earlier call has been unanswered for too long. Sends the next one
    /// if it has been answered.
    pub(crate) async fn is_stalled(&self) -> bool {
        let mut pending = self.liveness.lock().await;
        if let Some((sent, receiver)) = &mut *pending
            && matches!(receiver.try_recv(), Err(TryRecvError::Empty))
        {
            return sent.elapsed() >= self.timeouts.stall;
        }
        *pending = Some(self.send(Detail::Readiness));
        false
    }

    fn send(&self, detail: Detail) -> Pending {
        let (sent, (sender, receiver)) = (Instant::now(), oneshot::channel());
        // `used_memory` is counted by thread, so this one allocates what it is going to free.
        let capacity = if detail == Detail::Statistics { FIELDS_CAPACITY } else { 0 };
        let mut fields = String::with_capacity(capacity);
        let answer = move |status: &Status, process: &ProcessMetrics| {
            fields.push_str(&status.fields);
            let mut copy = Status { fields, ..*status };
            if detail == Detail::Statistics {
                copy.field("process_cpu_us", process.cpu.user_us + process.cpu.system_us);
                copy.field("process_resident_bytes", process.memory_resident);
                copy.field("process_max_turn_us", process.turns.longest.as_micros());
                copy.field("process_net_input", process.net_input);
                copy.field("process_net_output", process.net_output);
            }
            // The HTTP server may have stopped.
            let _ = sender.send(copy);
        };
        (self.request)(detail, Box::new(answer));
        (sent, receiver)
    }
}
