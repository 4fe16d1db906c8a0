//! MEMORY STATS, DOCTOR, MALLOC-STATS and PURGE.

use crate::memory::MemoryStats;
use crate::node::Node;
use crate::request::RequestContext;
use front::Session;
use machine::{Action, Out};
use wire::command::CommandId;
use wire::reply::Reply;

impl Node {
    /// MEMORY.
    pub(super) fn memory_command(
        &mut self,
        id: CommandId,
        session: &Session,
        visit: &mut RequestContext<'_>,
    ) {
        let figures = self.measure_memory(session, visit.out);
        let mut reply = Reply::new(visit.buffer, session.protocol);
        match id {
            CommandId::MemoryStats => figures.stats(&self.data.keyspace, &mut reply),
            CommandId::MemoryDoctor => reply.verbatim(*b"txt", figures.diagnosis().as_bytes()),
            CommandId::MemoryMallocStats => reply.verbatim(*b"txt", figures.allocator().as_bytes()),
            _ => {
                visit.out.act(Action::PurgeMemory);
                reply.ok();
            }
        }
    }

    /// Measures memory use. `asking` is the caller's session, which is out of the table.
    pub(super) fn measure_memory(&mut self, asking: &Session, out: &mut Out) -> MemoryStats {
        self.scripting.libraries().sync(&self.data.keyspace.functions, out);
        let clients = (&self.sessions, asking);
        let process = (&self.vitals, self.statistics.memory_peak);
        let keyspace = &self.data.keyspace;
        let figures = self.memory.measure(keyspace, &self.memory_overhead(), clients, process, out);
        self.vitals.memory_allocated = figures.used();
        self.statistics.memory_peak = figures.peak();
        figures
    }
}
