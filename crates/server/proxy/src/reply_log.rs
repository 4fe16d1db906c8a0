//! The proxy's end of a reply log on a primary, for both proxies. Both ends count the requests from
//! the opening of the log. See docs/internals/exactly-once.md.

use wire::number::parse_u64;
use wire::request::encode;
use wire::resumable::Notice;

/// An open log, and what its server has been sent about it.
#[derive(Debug)]
pub(crate) struct ReplyLog {
    id: u64,
    acknowledged: u64,
    logs_reads: bool,
}

impl ReplyLog {
    /// Asks for a log.
    pub(crate) fn open(to_server: &mut Vec<u8>) {
        encode(&["DEPLOYMENT", "REPLIES", "OPEN"], to_server);
    }

    /// The log that the reply to that request names. `None`: the server has refused.
    pub(crate) fn opened(reply: &[u8]) -> Option<Self> {
        let id = parse_u64(reply.strip_prefix(b":")?.trim_ascii_end())?;
        Some(ReplyLog { id, acknowledged: 0, logs_reads: false })
    }

    /// Lets the server drop the replies up to this request.
    #[inline]
    pub(crate) fn acknowledge(&mut self, request: u64, to_server: &mut Vec<u8>) {
        if request > self.acknowledged {
            self.acknowledged = request;
            Notice::Received(request).encode(to_server);
        }
    }

    /// Whether the server logs the replies of plain reads too.
    #[inline]
    pub(crate) fn logs_reads(&self) -> bool {
        self.logs_reads
    }

    #[inline]
    pub(crate) fn set_logs_reads(&mut self, logs_reads: bool, to_server: &mut Vec<u8>) {
        if std::mem::replace(&mut self.logs_reads, logs_reads) != logs_reads {
            Notice::LogReads(logs_reads).encode(to_server);
        }
    }

    /// Asks for the logged replies after the one to this request.
    pub(crate) fn fetch(&self, request: u64, to_server: &mut Vec<u8>) {
        let (id, request) = (self.id.to_string(), request.to_string());
        encode(&["DEPLOYMENT", "REPLIES", "FETCH", &id, &request], to_server);
    }
}
