//! MEMORY STATS, DOCTOR, MALLOC-STATS and PURGE.

use crate::memory::MemoryStats;
use crate::node::Node;
use crate::request::RequestContext;
use machine::{Action, Out};
use session::Session;
use wire::command::CommandId;
use wire::reply::Reply;

impl Node {
    /// MEMORY.
    pub(super) fn memory_command(
        &mut self,
        id: CommandId,
        session: &Session,
        cx: &mut RequestContext<'_>,
    ) {
        let stats = self.measure_memory(Some(session), cx.out);
        let mut reply = Reply::new(cx.buffer, session.protocol);
        match id {
            CommandId::MemoryStats => stats.stats(&self.data.keyspace, &mut reply),
            CommandId::MemoryDoctor => reply.verbatim(*b"txt", stats.diagnosis().as_bytes()),
            CommandId::MemoryMallocStats => reply.verbatim(*b"txt", stats.allocator().as_bytes()),
            _ => {
                cx.out.act(Action::PurgeMemory);
                reply.ok();
            }
        }
    }

    /// Measures memory use. `asking` is the caller's session, which is out of the table.
    pub(super) fn measure_memory(
        &mut self,
        asking: Option<&Session>,
        out: &mut Out,
    ) -> MemoryStats {
        self.scripting.libraries().sync(&self.data.keyspace.functions, out);
        let clients = (&self.sessions, asking);
        let process = (&self.metrics, self.statistics.memory_peak);
        let keyspace = &self.data.keyspace;
        let stats = self.memory.measure(keyspace, &self.memory_overhead(), clients, process, out);
        self.metrics.memory_allocated = stats.used();
        self.statistics.memory_peak = stats.peak();
        stats
    }
}
