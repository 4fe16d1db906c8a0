//! The requests of a client that may have to be sent again.

use super::kinds::Kind;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What each client may keep without using the [`Budget`].
const ALLOWANCE: usize = 8 << 10;
/// The most that all clients of a proxy keep in addition.
const MAX_TOTAL: usize = 128 << 20;
const MAX_PER_CLIENT: usize = 16 << 20;

/// The bytes that the clients of one proxy have reserved.
#[derive(Clone, Default, Debug)]
pub(crate) struct Budget(Arc<AtomicUsize>);

/// Consecutive requests, of which the last may be incomplete. Requests are numbered from 1.
#[derive(Debug)]
pub(super) struct KeptRequests {
    /// The requests up to this one are not kept.
    forgotten: u64,
    /// The length and kind of each complete request.
    requests: VecDeque<(u32, Kind)>,
    bytes: VecDeque<u8>,
    /// The bytes at the end that belong to the incomplete request.
    incomplete: usize,
    budget: Budget,
    reserved: usize,
}

impl KeptRequests {
    pub(super) fn new(budget: Budget) -> Self {
        let (requests, bytes) = (VecDeque::new(), VecDeque::new());
        KeptRequests { forgotten: 0, requests, bytes, incomplete: 0, budget, reserved: 0 }
    }

    /// Whether it has every request after this one.
    pub(super) fn has_all_after(&self, request: u64) -> bool {
        self.forgotten <= request
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.requests.iter().any(|(_, kept)| *kept == kind)
    }

    /// Adds a part of the request with this number. `ended` is its kind if that is the last part.
    #[inline]
    pub(super) fn push(&mut self, number: u64, part: &[u8], ended: Option<Kind>) {
        if number <= self.forgotten {
            return;
        }
        let needed = self.bytes.len() + part.len();
        if needed > ALLOWANCE + self.reserved && !self.reserve(needed) {
            return self.forget_through(number);
        }
        self.bytes.extend(part);
        self.incomplete += part.len();
        if let Some(kind) = ended {
            self.requests.push_back((std::mem::take(&mut self.incomplete) as u32, kind));
        }
    }

    /// Replaces the last request, which is complete, if it is kept.
    pub(super) fn replace_last(&mut self, request: &[u8]) {
        let number = self.forgotten + self.requests.len() as u64;
        if let Some((len, kind)) = self.requests.pop_back() {
            self.bytes.truncate(self.bytes.len() - len as usize);
            self.push(number, request, Some(kind));
        }
    }

    #[cold]
    fn reserve(&mut self, needed: usize) -> bool {
        let more = needed.next_power_of_two() - self.reserved;
        if needed > MAX_PER_CLIENT || self.budget.0.load(Ordering::Relaxed) + more > MAX_TOTAL {
            return false;
        }
        self.budget.0.fetch_add(more, Ordering::Relaxed);
        self.reserved += more;
        true
    }

    fn release(&mut self) {
        self.budget.0.fetch_sub(std::mem::take(&mut self.reserved), Ordering::Relaxed);
    }

    /// Drops the requests up to this one, which may be the incomplete one.
    #[inline]
    pub(super) fn forget_through(&mut self, request: u64) {
        let Some(count) = request.checked_sub(self.forgotten) else { return };
        self.forgotten = request;
        if count as usize > self.requests.len() {
            self.requests.clear();
            self.bytes.clear();
            self.incomplete = 0;
        } else {
            let len: usize =
                self.requests.drain(..count as usize).map(|(len, _)| len as usize).sum();
            self.bytes.drain(..len);
        }
        if self.reserved > 0 && self.bytes.is_empty() {
            self.release();
            (self.requests, self.bytes) = (VecDeque::new(), VecDeque::new());
        }
    }

    /// Each request, and at last the incomplete one, which may be empty.
    pub(super) fn iter(&mut self) -> impl Iterator<Item = &[u8]> {
        let mut rest: &[u8] = self.bytes.make_contiguous();
        let lengths = self.requests.iter().map(|(len, _)| *len as usize).chain([self.incomplete]);
        lengths.filter_map(move |len| rest.split_off(..len))
    }

    /// The complete requests after the one with this number.
    pub(super) fn after(&mut self, request: u64) -> impl Iterator<Item = &[u8]> {
        let (skipped, complete) = (request.saturating_sub(self.forgotten), self.requests.len());
        self.iter().take(complete).skip(skipped as usize)
    }
}

impl Drop for KeptRequests {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_share_one_budget_and_return_what_they_have_reserved() {
        let (budget, large) = (Budget::default(), vec![0; MAX_PER_CLIENT]);
        let filled = || {
            let mut kept = KeptRequests::new(budget.clone());
            kept.push(1, &large, Some(Kind::Write));
            kept
        };
        let mut clients = Vec::from_iter((0..MAX_TOTAL / MAX_PER_CLIENT).map(|_| filled()));
        assert!(clients.iter().all(|kept| kept.has_all_after(0)));
        let mut late = filled();
        late.push(2, b"small", Some(Kind::Write));
        assert!(!late.has_all_after(0) && late.has_all_after(1));
        assert_eq!(late.iter().next(), Some(&b"small"[..]));
        clients[0].push(2, b"too much", None);
        clients[0].push(2, &large, Some(Kind::Write));
        assert!(!clients[0].has_all_after(1) && filled().has_all_after(0));
        drop(clients);
        assert_eq!(budget.0.load(Ordering::Relaxed), 0);
    }
}
