//! Makes one request of a tool fail, on its way through a [`Relay`].

use super::Relay;
use crate::sampling::failing_step;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use wire::reply_scanner::ReplyScanner;
use wire::value::{Value, decode};

/// Takes the place of a request. The server's error then has the right position in a pipeline, and
/// aborts a transaction as any other would.
const REJECTED_REQUEST: &[u8] = b"*1\r\n$4\r\nECHO\r\n";

/// How a request fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The server replies with an error instead of executing the request.
    ErrorReply,
    /// The server executes the request, and the connection closes without the reply.
    CloseAfter,
    /// Neither this request nor any later one arrives, as if the tool had been killed.
    Outage,
    /// The connection closes before the server receives the request.
    CloseBefore,
}

impl Fault {
    /// Every kind.
    pub const ALL: [Fault; 4] =
        [Fault::ErrorReply, Fault::CloseBefore, Fault::CloseAfter, Fault::Outage];
}

/// Counts the plaintext requests that pass through its relays, and makes one of them fail.
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<Option<Plan>>>);

struct Plan {
    fault: Fault,
    is_counted: Box<dyn Fn(&str) -> bool + Send>,
    /// How many counted requests are yet to pass before the fault.
    remaining: usize,
    /// The request that has failed.
    failed: Option<String>,
}

/// One round of [`Faults::sweep`].
pub struct Round<'f> {
    faults: &'f Faults,
    index: usize,
    fault: Fault,
    is_counted: fn(&str) -> bool,
    /// After [`Round::run`], the request that has failed.
    pub failed: Option<String>,
}

impl Round<'_> {
    /// Runs `action` with this round's fault. Before and afterwards, all requests pass.
    pub fn run<T>(&mut self, action: impl FnOnce() -> T) -> T {
        self.faults.fail_among(self.index, self.fault, self.is_counted);
        let result = action();
        self.failed = self.faults.clear();
        // The output of a failed test then ends with the cause.
        println!("{:?} at request {}: {:?}", self.fault, self.index, self.failed);
        result
    }
}

impl Faults {
    /// Starts a relay to a port. Requests pass unchanged until [`Faults::fail`].
    pub fn relay(&self, target: u16) -> io::Result<Relay> {
        Relay::start(vec![target], Some(self.clone()))
    }

    /// Lets `index` requests pass from now on, and fails the next.
    pub fn fail(&self, index: usize, fault: Fault) {
        self.fail_among(index, fault, |_| true);
    }

    /// As [`Faults::fail`], but counts only some requests. `is_counted` gets the words of each,
    /// separated by spaces.
    pub fn fail_among(
        &self,
        index: usize,
        fault: Fault,
        is_counted: impl Fn(&str) -> bool + Send + 'static,
    ) {
        let is_counted = Box::new(is_counted);
        *self.plan() = Some(Plan { fault, is_counted, remaining: index, failed: None });
    }

    /// Calls `test` for a [sample](crate::sampling) of the counted requests in turn, until a round
    /// ends before its fault.
    pub fn sweep(
        &self,
        fault: Fault,
        is_counted: fn(&str) -> bool,
        mut test: impl FnMut(&mut Round<'_>),
    ) {
        for index in (0..).map(|round| failing_step(round, fault as usize)) {
            let mut round = Round { faults: self, index, fault, is_counted, failed: None };
            test(&mut round);
            if round.failed.is_none() {
                assert!(index > 0, "no request was counted");
                return;
            }
        }
    }

    /// The request that has failed, once there is one.
    pub fn failed(&self) -> Option<String> {
        self.plan().as_ref()?.failed.clone()
    }

    /// Lets all requests pass again. Returns the one that has failed, if there were enough.
    pub fn clear(&self) -> Option<String> {
        self.plan().take()?.failed
    }

    fn plan(&self) -> MutexGuard<'_, Option<Plan>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fault_of(&self, request: &[u8]) -> Option<Fault> {
        let mut plan = self.plan();
        let plan = plan.as_mut()?;
        if plan.failed.is_some() {
            return (plan.fault == Fault::Outage).then_some(Fault::Outage);
        }
        let line = words(request);
        if !(plan.is_counted)(&line) {
            return None;
        }
        if plan.remaining > 0 {
            plan.remaining -= 1;
            return None;
        }
        plan.failed = Some(line);
        Some(plan.fault)
    }

    /// Forwards one connection in both directions.
    pub(super) fn forward(&self, client: Arc<TcpStream>, server: Arc<TcpStream>) {
        let is_muted = Arc::new(AtomicBool::new(false));
        let (from, to, muted) = (Arc::clone(&server), Arc::clone(&client), Arc::clone(&is_muted));
        thread::spawn(move || super::pass(&from, &to, &muted));
        let faults = self.clone();
        thread::spawn(move || {
            // Any error ends the connection. The server executes what it has received and closes
            // its side, and only then does the client see the end.
            let _ = faults.pass_requests(&client, &server, &is_muted);
            let _ = server.shutdown(Shutdown::Write);
        });
    }

    fn pass_requests(
        &self,
        mut client: &TcpStream,
        mut server: &TcpStream,
        is_muted: &AtomicBool,
    ) -> io::Result<()> {
        let (mut input, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
        while let count @ 1.. = client.read(&mut buffer)? {
            input.extend_from_slice(&buffer[..count]);
            let (mut output, mut rest) = (Vec::new(), &input[..]);
            while let Some(length) = request_length(rest) {
                let request;
                (request, rest) = rest.split_at(length);
                match self.fault_of(request) {
                    None => output.extend_from_slice(request),
                    Some(Fault::ErrorReply) => output.extend_from_slice(REJECTED_REQUEST),
                    Some(Fault::CloseBefore | Fault::Outage) => return server.write_all(&output),
                    Some(Fault::CloseAfter) => {
                        is_muted.store(true, Ordering::SeqCst);
                        return server.write_all(&[&output, request].concat());
                    }
                }
            }
            server.write_all(&output)?;
            input = rest.to_vec();
        }
        Ok(())
    }
}

/// The length of the first request, once it is complete. It may be an inline command.
fn request_length(input: &[u8]) -> Option<usize> {
    if input.starts_with(b"*") {
        ReplyScanner::default().find(input).expect("a request in RESP")
    } else {
        input.iter().position(|byte| *byte == b'\n').map(|end| end + 1)
    }
}

fn words(request: &[u8]) -> String {
    match decode(request) {
        Ok(Some((Value::Array(words), _))) => {
            words.iter().map(crate::connection::text).collect::<Vec<_>>().join(" ")
        }
        _ => String::from_utf8_lossy(request).trim().to_string(),
    }
}
