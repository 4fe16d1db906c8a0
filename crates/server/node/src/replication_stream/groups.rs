//! Groups of writes whose replies are logged for a proxy.

use super::ReplicationStream;
use crate::stream_note::BEGIN_GROUP;

/// Writes that a replica applies together with the note that has their replies.
#[derive(Default)]
pub(super) struct Group {
    is_open: bool,
    request: LoggedRequest,
}

/// What the running request has to do with a group.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum LoggedRequest {
    /// Its reply is not logged.
    #[default]
    None,
    Running,
    HasWritten,
}

impl ReplicationStream {
    /// A request begins, possibly inside another one, whose state is returned.
    #[inline]
    pub(crate) fn begin_request(&mut self, is_logged: bool) -> LoggedRequest {
        let request = if is_logged { LoggedRequest::Running } else { LoggedRequest::None };
        std::mem::replace(&mut self.group.request, request)
    }

    /// Returns whether the request is logged, and has had an effect.
    #[inline]
    pub(crate) fn end_request(&mut self, outer: LoggedRequest) -> bool {
        std::mem::replace(&mut self.group.request, outer) == LoggedRequest::HasWritten
    }

    /// The running request is about to have an effect. If it is logged, that belongs to a group.
    #[inline]
    pub(crate) fn on_effect(&mut self) {
        if self.group.request != LoggedRequest::None {
            self.group.request = LoggedRequest::HasWritten;
            self.begin_group();
        }
    }

    #[inline]
    pub(crate) fn begin_group(&mut self) {
        if !std::mem::replace(&mut self.group.is_open, true) {
            self.append_raw(BEGIN_GROUP);
        }
    }

    #[inline]
    pub(crate) fn has_open_group(&self) -> bool {
        self.group.is_open
    }

    pub(crate) fn end_group(&mut self) {
        self.group.is_open = false;
    }
}
