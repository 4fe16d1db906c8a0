//! The periodic tasks.

use crate::node::{CRON_PERIOD, EXPIRE_UNITS, Node};
use crate::statistics::Traffic;
use machine::{Now, Out};

impl Node {
    /// Runs the periodic tasks, every 100 ms.
    pub(crate) fn cron(&mut self, now: Now, out: &mut Out) {
        debug_assert!(self.scripting.paused().is_none(), "no snapshot may start during a script");
        self.next_cron = now.mono + CRON_PERIOD;
        self.check_save_points(now, out);
        self.check_aof_size(now, out);
        self.expire(EXPIRE_UNITS, now, out);
        self.expire_local_keys(now);
        self.blocking.mark_timed();
        self.shrink_tables();
        self.memory.measure_growth(self.config.memory.limit, &self.data.keyspace, now.mono, out);
        self.memory.defrag_mut().check(&self.config.memory.defrag, &self.metrics, now.mono, out);
        self.replica_links.check(&self.config, &self.sessions, now.mono, out);
        self.count_good_replicas(now);
        self.check_capacity(out);
        self.tick_member(now, out);
        self.check_backlog(now, out);
        self.heartbeat(now);
        self.copy_foreign_indexes(now, out);
        self.recovery.allow_retry();
        self.maintain_group(now, out);
        self.check_isolation(now, out);
        self.update_record(now, out);
        self.check_clients(now, out);
        self.migrations.drop_idle(now.mono, out);
        self.refresh_certificates(now, out);
        self.send_bus_access(out);
        let Traffic { repl_input, repl_output, .. } = self.statistics.traffic;
        let (input, output) = (self.metrics.net_input, self.metrics.net_output);
        let (turns, busy_us) = (self.metrics.turns.count, self.metrics.turns.total.as_micros());
        let totals =
            [self.statistics.processed, input, output, repl_input, repl_output, turns, busy_us];
        self.statistics.rates.sample(now.mono, totals);
        if let Some(clustering) = &mut self.clustering {
            clustering.request_report();
        }
    }
}
