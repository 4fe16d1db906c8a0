//! Persistence: RDB save points and status, the AOF, and loading files.

pub(crate) mod aof;
mod aof_annotations;
mod aof_gaps;
mod aof_replay;
mod empty_dump;
mod load_error;
mod loading;
mod rdb_parser;
mod recent_stream;
mod set_aside;

pub(crate) use aof::{AofAction, DirCheckResult};
use empty_dump::EmptyDumps;
pub(crate) use load_error::{LoadFailure, RejectedCommand};
pub(crate) use loading::{LoadSource, LoadStep, Loading, Sizes, TruncatedFile};
pub(crate) use recent_stream::RecentStream;
pub(crate) use set_aside::SetAside;

use crate::file_owner::FileIds;
use crate::recovery::DataFile;
use crate::statistics::Field;
use config::Config;
use machine::{AnyMessage, ConnId, FileId, Instant, Now, Out, Span, Ticket};
use session::{Awaited, Sessions};
use store::rdb::{LoadOptions, Settings};

/// After a failed save, save points are ignored for this many seconds.
const RETRY_SECS: u64 = 5;

/// The node's persistence state: the AOF, the load in progress and RDB save status.
pub(crate) struct Persistence {
    aof: aof::Aof,
    dir_checks: aof::DirChecks,
    /// The AOF file that was found truncated at startup.
    torn: Option<TruncatedFile>,
    /// Data was missing from the middle of the AOF that was loaded.
    has_gap: bool,
    loading: Option<Loading>,
    /// Files that could not be loaded. The startup counts as loading until they are renamed.
    damage: Option<SetAside>,
    /// The file to load at startup, if `appendonly` names the other one.
    startup_file: Option<DataFile>,
    /// The client that requested an AOF reload, and the database that the primary's replication
    /// stream had selected before.
    reloading: Option<(ConnId, u32)>,
    /// The numbers of keys loaded and skipped as expired by the last load.
    loaded: (u64, u64),
    /// A BGSAVE SCHEDULE is pending.
    scheduled: bool,
    /// Clients blocked in SAVE.
    waiting: Vec<ConnId>,
    empty_dumps: EmptyDumps,
    /// `rdb_last_save_time`, in Unix seconds.
    last_save: u64,
    /// `rdb_last_bgsave_status`.
    last_ok: bool,
    /// When the last attempt began or failed, in Unix seconds: it is not repeated at once.
    last_try: u64,
    /// `rdb_last_bgsave_time_sec`; negative: none yet.
    last_took: i64,
    /// `rdb_saves`.
    saves: u64,
}

impl Default for Persistence {
    fn default() -> Self {
        Persistence {
            aof: aof::Aof::default(),
            dir_checks: aof::DirChecks::default(),
            torn: None,
            has_gap: false,
            loading: None,
            damage: None,
            startup_file: None,
            reloading: None,
            loaded: (0, 0),
            scheduled: false,
            waiting: Vec::new(),
            empty_dumps: EmptyDumps::default(),
            last_save: 0,
            last_ok: true,
            last_try: 0,
            last_took: -1,
            saves: 0,
        }
    }
}

/// Loading.
impl Persistence {
    /// Begins to load these files.
    pub(crate) fn load(
        &mut self,
        source: LoadSource,
        files: (FileId, Vec<String>),
        settings: (Settings, RecentStream),
        options: LoadOptions,
        now: Now,
        out: &mut Out,
    ) {
        if let Some(loading) = self.loading.take() {
            loading.close(out);
        }
        self.last_save = now.wall.secs();
        let (file, parts) = files;
        self.loading =
            Some(Loading::new(source, file, parts.into(), settings, options, now.mono, out));
    }

    /// The append-only file.
    #[inline]
    pub(crate) fn aof(&self) -> &aof::Aof {
        &self.aof
    }

    /// The append-only file, mutably.
    #[inline]
    pub(crate) fn aof_mut(&mut self) -> &mut aof::Aof {
        &mut self.aof
    }

    /// The file system checks for CONFIG SET.
    pub(crate) fn dir_checks(&mut self) -> &mut aof::DirChecks {
        &mut self.dir_checks
    }

    /// The empty dumps that FLUSHALL writes.
    #[inline]
    pub(crate) fn empty_dumps(&mut self) -> &mut EmptyDumps {
        &mut self.empty_dumps
    }

    pub(crate) fn has_gap(&self) -> bool {
        self.has_gap
    }

    pub(crate) fn damage(&self) -> Option<&SetAside> {
        self.damage.as_ref()
    }

    pub(crate) fn damage_mut(&mut self) -> Option<&mut SetAside> {
        self.damage.as_mut()
    }

    pub(crate) fn set_damage(&mut self, damage: Option<SetAside>) {
        self.damage = damage;
    }

    pub(crate) fn set_startup_file(&mut self, file: Option<DataFile>) {
        self.startup_file = file;
    }

    /// The file to load at startup.
    pub(crate) fn startup_file(&self, config: &Config) -> DataFile {
        self.startup_file.unwrap_or(DataFile::configured(config))
    }

    /// Whether a load is running or pending.
    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_some() || self.reloading.is_some() || self.is_starting()
    }

    /// Schedules a reload of the AOF for a client, once all writes have reached the file.
    pub(crate) fn reload(&mut self, conn: ConnId, db: u32) {
        self.reloading = Some((conn, db));
    }

    /// Whether a scheduled AOF reload can start.
    pub(crate) fn may_reload(&self) -> bool {
        self.reloading.is_some() && self.loading.is_none() && self.aof.is_written()
    }

    /// Ends an AOF reload. Returns the requesting client and the database to restore.
    pub(crate) fn take_reloading(&mut self) -> Option<(ConnId, u32)> {
        self.reloading.take()
    }

    /// Whether the node's own files are being loaded, so that its dataset is not known yet.
    pub(crate) fn is_starting(&self) -> bool {
        let saved = |loading: &Loading| loading.source() != LoadSource::FullSync;
        self.loading.as_ref().is_some_and(saved) || self.aof.is_starting() || self.damage.is_some()
    }

    /// Handles a finished background job. Returns the result if it does not belong to the load.
    pub(crate) fn job_done(&mut self, ticket: Ticket, result: AnyMessage) -> Option<AnyMessage> {
        match &mut self.loading {
            Some(loading) => loading.job_done(ticket, result),
            None => Some(result),
        }
    }

    /// Takes the running load if it has parsed items to insert.
    pub(crate) fn take_ready(&mut self) -> Option<Loading> {
        self.loading.take_if(|loading| loading.is_ready())
    }

    /// Takes the running load, to handle a completed operation.
    pub(crate) fn take_loading(&mut self) -> Option<Loading> {
        self.loading.take()
    }

    /// Puts back a load that has not finished.
    pub(crate) fn put_loading(&mut self, loading: Loading) {
        self.loading = Some(loading);
    }

    /// Records the sizes and any truncation found by a finished load.
    pub(crate) fn loaded_from(&mut self, loading: &mut Loading) {
        self.torn = loading.take_truncated();
        self.has_gap = loading.gap().is_some();
        if let LoadSource::Aof { .. } = loading.source() {
            self.aof.loaded(loading.sizes(), loading.earlier_size());
        }
    }

    /// Prepares the AOF for appending: see [`aof::Aof::open`].
    pub(crate) fn open_aof(
        &mut self,
        config: &config::Aof,
        dump: Option<String>,
        empty: Vec<u8>,
        ids: &mut FileIds,
        out: &mut Out,
    ) {
        let torn = self.torn.take();
        self.aof.open(config, dump, empty, torn, ids, out);
    }

    /// Records the numbers of keys loaded and skipped as expired.
    pub(crate) fn note_loaded(&mut self, loaded: (u64, u64)) {
        self.loaded = loaded;
    }

    /// Returns when a throttled load resumes.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        self.loading.as_ref()?.deadline(&config.rdb)
    }

    /// Resumes a throttled load when its delay has elapsed.
    pub(crate) fn tick(&mut self, config: &Config, now: Instant, out: &mut Out) {
        if self.deadline(config).is_some_and(|at| at <= now)
            && let Some(loading) = &mut self.loading
        {
            loading.read_more(out);
        }
    }
}

/// Saving.
impl Persistence {
    /// Schedules a background save.
    pub(crate) fn schedule(&mut self) {
        self.scheduled = true;
    }

    /// Cancels a scheduled save. Returns whether there was one.
    pub(crate) fn unschedule(&mut self) -> bool {
        std::mem::take(&mut self.scheduled)
    }

    /// Whether a background save is scheduled.
    pub(crate) fn is_scheduled(&self) -> bool {
        self.scheduled
    }

    /// Returns the save point (seconds, changes) that has been reached, if a save may start now.
    pub(crate) fn due_save_point(
        &self,
        config: &Config,
        changes: u64,
        seconds: u64,
    ) -> Option<(u64, u64)> {
        if self.is_loading() {
            return None;
        }
        // A wall clock that was set back must not delay saves, because a failed save blocks writes.
        let since = seconds.abs_diff(self.last_save);
        let rested = self.last_ok || seconds.abs_diff(self.last_try) >= RETRY_SECS;
        let mut points = config.save_points().into_iter();
        // Redis waits for the save point, even if the disk has long had room again. Until then the
        // server rejects writes, and Sentinels would not promote it.
        let is_blocking = self.is_misconfigured(config);
        points.find(|(after, least)| rested && (is_blocking || changes >= *least && since > *after))
    }

    /// Records the start of a save.
    pub(crate) fn began(&mut self, seconds: u64) {
        self.scheduled = false;
        self.last_try = seconds;
    }

    /// Records a successful save.
    pub(crate) fn saved(&mut self, took: Span, seconds: u64) {
        self.last_ok = true;
        self.last_save = seconds;
        self.last_took = (took.0 / 1_000_000_000) as i64;
        self.saves += 1;
    }

    /// Records a failed save. As in Redis, a failure at shutdown (`leaving`) leaves the status
    /// unchanged.
    pub(crate) fn failed(&mut self, leaving: bool, seconds: u64) {
        self.last_ok &= leaving;
        self.last_try = seconds;
    }

    /// Whether writes are rejected with `-MISCONF` because the last save failed.
    pub(crate) fn is_misconfigured(&self, config: &Config) -> bool {
        !self.last_ok && config.rdb.stop_writes_on_error && !config.save_points().is_empty()
    }

    /// Returns the time of the last successful save, in Unix seconds.
    pub(crate) fn last_save(&self) -> u64 {
        self.last_save
    }

    /// Registers a client that waits for the running save.
    pub(crate) fn wait(&mut self, conn: ConnId) {
        self.waiting.push(conn);
    }

    /// Whether a client waits for the running save.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Replies to the clients blocked in SAVE and unblocks them.
    pub(crate) fn reply_to_save_clients(
        &mut self,
        ok: bool,
        sessions: &mut Sessions,
        out: &mut Out,
    ) {
        let reply: &[u8] = if ok { b"+OK\r\n" } else { b"-ERR\r\n" };
        for conn in std::mem::take(&mut self.waiting) {
            sessions.reply_deferred(conn, Awaited::Save, reply, out);
        }
    }

    /// Detaches a closed connection.
    pub(crate) fn forget(&mut self, conn: ConnId) {
        self.waiting.retain(|waiting| *waiting != conn);
        self.empty_dumps.forget(conn);
        self.dir_checks.forget(conn);
    }
}

/// INFO fields.
impl Persistence {
    /// Emits the fields about the last save.
    pub(crate) fn last_fields(&self, field: &mut Field<'_>) {
        field("rdb_last_save_time", &self.last_save);
        field("rdb_last_bgsave_status", &if self.last_ok { "ok" } else { "err" });
        field("rdb_last_bgsave_time_sec", &self.last_took);
    }

    /// Returns `rdb_saves`.
    pub(crate) fn saves(&self) -> u64 {
        self.saves
    }

    /// Returns the numbers of keys loaded and skipped as expired by the last load.
    pub(crate) fn loaded(&self) -> (u64, u64) {
        self.loaded
    }

    /// Returns the total and read bytes of the running load.
    pub(crate) fn progress(&self) -> Option<(u64, u64)> {
        self.loading.as_ref().map(|loading| (loading.sizes().total, loading.sizes().read))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_point_is_reached_by_time_and_changes_together() {
        let config = Config { save: String::from("60 5 10 100"), ..Config::default() };
        let mut files = Persistence::default();
        files.saved(Span::secs(1), 1000);
        assert_eq!(files.due_save_point(&config, 99, 1060), None, "more than a minute");
        assert_eq!(files.due_save_point(&config, 5, 1061), Some((60, 5)));
        assert_eq!(files.due_save_point(&config, 100, 1011), Some((10, 100)));
    }

    #[test]
    fn a_failed_save_rejects_writes_and_is_soon_retried() {
        let config = Config { save: String::from("1 1"), ..Config::default() };
        let mut files = Persistence::default();
        files.failed(false, 1000);
        assert!(files.is_misconfigured(&config));
        assert!(!files.is_misconfigured(&Config { save: String::new(), ..config.clone() }));
        assert_eq!(files.due_save_point(&config, 9, 1004), None);
        let hourly = Config { save: String::from("3600 1"), ..config.clone() };
        assert_eq!(files.due_save_point(&hourly, 0, 1005), Some((3600, 1)));
        // The clock was set back meanwhile.
        assert_eq!(files.due_save_point(&config, 9, 990), Some((1, 1)));
        files.saved(Span::secs(0), 990);
        assert!(!files.is_misconfigured(&config));
        files.failed(true, 995);
        assert!(!files.is_misconfigured(&config), "the process was to end");
    }
}
