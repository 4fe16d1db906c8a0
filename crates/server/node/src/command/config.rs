//! CONFIG GET, SET and REWRITE.

use super::secrets::Permissions;
use crate::listeners::{rebind_error, rebound_directive};
use crate::node::Node;
use crate::persistence::DirCheckResult;
use crate::proxy_start::ProxyStartResult;
use crate::request::{LOADING, RequestContext};
use crate::shared_settings::FIXED_WHILE_LOADING;
use config::{Access, Change, Config, ConfigSet, Directive, Extent, find, matching};
use machine::{AnyMessage, ConnId, FileError, FileOutput, Level, Now, Out, Ticket};
use session::{Awaited, Session};
use std::path::{Path, PathBuf};
use wire::reply::Reply;

const FAILED: &str = "ERR CONFIG SET failed (possibly related to argument";
/// The prefix of the error for `dir`. The cause is appended.
const DIR_ERROR: &str = "ERR CONFIG SET failed (possibly related to argument 'dir') - ";
/// The append-only file cannot be turned on.
const AOF_ERROR: &str = "ERR CONFIG SET failed (possibly related to argument 'appendonly') - \
    Unable to turn on AOF. Check server logs.";

impl Node {
    /// CONFIG SET: applies all the directives or none.
    pub(crate) fn config_set(
        &mut self,
        words: &[&[u8]],
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let (mut config, changes) = match self.parse_config_set(words, session) {
            Ok(parsed) => parsed,
            Err(error) => return reply.error(&error),
        };
        let checked = self.check_declaration(&mut config, &changes);
        if let Err(why) = config::cluster::check_ports(&config).and(checked) {
            let name = changes[0].0.name;
            return reply.error(&format!("{FAILED} '{name}') - {why}"));
        }
        match self.proxy_start.is_needed(&changes, &self.config, &config) {
            Ok(false) => {}
            Ok(true) if session.transaction.running.is_some() => {
                return reply.error(&proxy_error("not possible inside a transaction"));
            }
            Ok(true) => {
                return match self.proxy_start.begin(config, (session.conn, changes), cx.out) {
                    Ok(()) => session.waiting.begin(Awaited::Listeners),
                    Err(why) => reply.error(&proxy_error(why)),
                };
            }
            Err(why) => return reply.error(&proxy_error(why)),
        }
        self.start_config_set(config, changes, session, cx);
    }

    /// Validates each directive of CONFIG SET, and returns the configuration with all of them.
    ///
    /// # Errors
    /// The error reply.
    pub(crate) fn parse_config_set(
        &self,
        words: &[&[u8]],
        session: &Session,
    ) -> Result<(Config, Vec<Change>), String> {
        if !words.len().is_multiple_of(2) {
            return Err("ERR syntax error".into());
        }
        let loading = self.may_replace_dataset();
        let mut config = self.config.clone();
        let mut changes = Vec::new();
        for (index, pair) in words.as_chunks::<2>().0.iter().enumerate() {
            let name = String::from_utf8_lossy(pair[0]);
            let Some(directive) = find(&name) else {
                return Err(format!(
                    "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
                ));
            };
            let mut before = words.as_chunks::<2>().0.iter().take(index);
            let fixed = directive.access == Access::Fixed
                || self.clustering.is_some() && directive.name == "bind";
            let result = if fixed {
                Err(String::from("can't set immutable config"))
            } else if let Err(denied) = self.config.admission.check_directive(pair[0], session) {
                return Err(denied);
            } else if loading && FIXED_WHILE_LOADING.contains(&directive.name) {
                return Err(LOADING.into());
            } else if before.any(|other| is_same(other[0], directive)) {
                Err(String::from("duplicate parameter"))
            } else {
                changes.push((directive, pair[1].into()));
                config.set(directive, &[pair[1]]).and_then(|()| self.check_open_files(&config))
            };
            if let Err(why) = result {
                return Err(format!(
                    "ERR CONFIG SET failed (possibly related to argument '{name}') - {why}"
                ));
            }
        }
        // `deployment-name` turns the AOF on too.
        if loading && config.aof.on != self.config.aof.on {
            return Err(LOADING.into());
        }
        Ok((config, changes))
    }

    /// Applies validated changes, or starts the first step that they must wait for.
    fn start_config_set(
        &mut self,
        config: Config,
        changes: Vec<Change>,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let mut reply = Reply::new(cx.buffer, session.protocol);
        let alone = session.transaction.running.is_none();
        let asked = (session.conn, changes);
        if config.process.dir != self.config.process.dir {
            let begun = self.change_dir(&config, asked, alone, cx.out);
            return match begun {
                Ok(()) => session.waiting.begin(Awaited::Directory),
                Err(why) => reply.error(&format!("{DIR_ERROR}{why}")),
            };
        }
        // A transaction must complete in one event-loop iteration, so it cannot test the directory.
        if alone && config.aof.on && !self.config.aof.on {
            session.waiting.begin(Awaited::Directory);
            return self.files.dir_checks().begin(asked, &config.aof, cx.out);
        }
        let announced = asked.1.iter().any(|(row, _)| row.name.starts_with("cluster-announce-"));
        match self.try_apply_config(config, asked, alone, cx.out) {
            Ok(Some(awaited)) => session.waiting.begin(awaited),
            Ok(None) => match &mut self.clustering {
                // The reply waits until CLUSTER NODES shows the new settings.
                Some(clustering) if announced && alone && clustering.topology().is_some() => {
                    clustering.await_topology(session, cx.out);
                }
                _ => reply.ok(),
            },
            Err(why) => reply.error(&why),
        }
    }

    /// Starts changing the working directory, or returns why that is not possible.
    fn change_dir(
        &mut self,
        config: &Config,
        (conn, mut changes): ConfigSet,
        alone: bool,
        out: &mut Out,
    ) -> Result<(), &'static str> {
        if config.aof.on {
            // The AOF's manifest and files would end up in two directories.
            return Err("set 'appendonly no' first, and 'appendonly yes' afterwards");
        }
        if !alone {
            return Err("not possible inside a transaction");
        }
        let [old, new] = [&self.config, config].map(|config| str::from_utf8(&config.process.dir));
        let path = Path::new(old.unwrap_or_default()).join(new.map_err(|_| "not valid UTF-8")?);
        let path = path.components().collect::<PathBuf>().to_string_lossy().into_owned();
        for (_, value) in changes.iter_mut().filter(|(directive, _)| directive.name == "dir") {
            *value = path.as_bytes().into();
        }
        self.files.dir_checks().enter((conn, changes), path, out);
        Ok(())
    }

    /// Applies a client's settings, or returns what the client must wait for until they apply.
    /// `alone`: outside a transaction, which cannot wait.
    fn try_apply_config(
        &mut self,
        config: Config,
        asked: ConfigSet,
        alone: bool,
        out: &mut Out,
    ) -> Result<Option<Awaited>, String> {
        // An unchanged file name also reloads the file.
        let Some((name, settings)) = tls_directive(&asked.1).zip(config.tls.settings()) else {
            return self.rebind_and_apply(config, asked, alone, out);
        };
        if !alone {
            return Err(format!("{FAILED} '{name}') - not possible inside a transaction"));
        }
        if let Err(why) = config.tls.check() {
            out.log(Level::Warning, format_args!("{why}"));
            return Err(tls_error(&asked.1));
        }
        self.certificates.load(settings, asked, out);
        Ok(Some(Awaited::Listeners))
    }

    /// Handles a finished load of the TLS files, and continues or fails its CONFIG SET.
    pub(crate) fn certificates_loaded(
        &mut self,
        ticket: Ticket,
        result: AnyMessage,
        now: Now,
        out: &mut Out,
    ) {
        let Some(((conn, changes), loaded)) = self.certificates.finish(ticket, result, now, out)
        else {
            return;
        };
        let result = if loaded {
            self.rebind_and_apply(self.config.with(&changes), (conn, changes), true, out)
        } else {
            Err(tls_error(&changes))
        };
        self.continue_config_set(conn, Awaited::Listeners, result, out);
    }

    /// Completes or fails the CONFIG SET that has asked for a proxy.
    pub(crate) fn on_proxy_started(&mut self, result: ProxyStartResult, out: &mut Out) {
        let Some((conn, changes)) = self.proxy_start.finish(&result) else { return };
        let outcome = result.map(|proxy| {
            self.shutdown.set_proxy(proxy.address);
            match &mut self.clustering {
                Some(clustering) => clustering.set_proxy(proxy.address),
                None => self.member.set_forwarder(proxy.address),
            }
            let mut config = self.config.with(&changes);
            config.admission.max_clients = proxy.max_clients;
            config.clients.possible = proxy.client_files;
            self.apply_config(config, out);
            self.member.wake_manager();
            None
        });
        let outcome = outcome.map_err(|why| proxy_error(&why));
        self.continue_config_set(conn, Awaited::Listeners, outcome, out);
    }

    /// Reloads the TLS files when that is due.
    pub(crate) fn refresh_certificates(&mut self, now: Now, out: &mut Out) {
        let tls = &self.config.tls;
        // During a rebind, the settings of its CONFIG SET are loaded but not yet applied.
        if let Some(settings) = tls.settings().filter(|_| !self.listeners.is_rebinding()) {
            self.certificates.refresh(settings, tls.reload_interval, now.mono, out);
        }
    }

    /// The part of [`Node::try_apply_config`] that follows the load of the TLS files.
    fn rebind_and_apply(
        &mut self,
        config: Config,
        asked: ConfigSet,
        alone: bool,
        out: &mut Out,
    ) -> Result<Option<Awaited>, String> {
        if let Some(directive) = rebound_directive(&config, &self.config) {
            if !alone {
                return Err(rebind_error(directive));
            }
            if self.listeners.start_rebind(&config, &self.config, asked, out)? {
                return Ok(Some(Awaited::Listeners));
            }
        } else if alone && self.oom.is_wanted(&config, &self.config) {
            self.oom.request_change(asked.0, asked.1);
            self.advance_oom_updates(out);
            return Ok(Some(Awaited::OomScore));
        }
        self.apply_config(config, out);
        Ok(None)
    }

    /// Handles a file operation that tests a directory, and continues or fails the CONFIG SET.
    pub(crate) fn trial_step(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        out: &mut Out,
    ) {
        let Some(tried) = self.files.dir_checks().step(ticket, result, out) else { return };
        let DirCheckResult { conn, changes, is_for_dir, failed } = tried;
        if let Some(clustering) = self.clustering.as_ref().filter(|_| is_for_dir) {
            clustering.save_config(out);
        }
        let pursued = match failed {
            Some(why) if is_for_dir => Err(format!("{DIR_ERROR}{}", wire::words::one_line(&why))),
            Some(why) => {
                out.log(Level::Warning, format_args!("Unable to turn on AOF: {why}"));
                Err(String::from(AOF_ERROR))
            }
            None => self.try_apply_config(self.config.with(&changes), (conn, changes), true, out),
        };
        self.continue_config_set(conn, Awaited::Directory, pursued, out);
    }

    /// Replies to a CONFIG SET whose wait for `ended` is over, or lets it wait for the next step.
    fn continue_config_set(
        &mut self,
        conn: ConnId,
        ended: Awaited,
        result: Result<Option<Awaited>, String>,
        out: &mut Out,
    ) {
        let reply = match result {
            Ok(Some(awaited)) if awaited == ended => return,
            Ok(Some(awaited)) => {
                if let Some(session) = self.sessions.get_mut(conn) {
                    session.waiting.begin(awaited);
                }
                return self.sessions.end_wait(conn, ended, out);
            }
            Ok(None) => String::from("+OK\r\n"),
            Err(why) => format!("-{why}\r\n"),
        };
        self.sessions.reply_deferred(conn, ended, reply.as_bytes(), out);
    }

    /// Rejects a `maxclients` or `io-threads` above the file descriptor limit.
    fn check_open_files(&self, config: &Config) -> Result<(), String> {
        // Threads that are no longer used keep their descriptors.
        let started = self.config.clients.io_threads.max(self.config.clients.earlier_io_threads);
        let threads = started.max(config.clients.io_threads);
        let wanted = config.admission.max_clients;
        let files = config.clients.possible.saturating_sub(machine::io_thread_files(threads));
        let possible = config.max_clients_within(files);
        if u64::from(wanted) <= possible {
            Ok(())
        } else if threads > started {
            Err(format!(
                "The open files limit leaves room for only {possible} clients with {threads} I/O \
                 threads. Lower maxclients first, or restart with a higher limit"
            ))
        } else if wanted > self.config.admission.max_clients {
            Err(format!(
                "The operating system is not able to handle the specified number of clients, try \
                 with {possible}"
            ))
        } else {
            Ok(())
        }
    }

    /// CONFIG REWRITE.
    pub(super) fn config_rewrite(
        &mut self,
        extent: Extent,
        session: &mut Session,
        cx: &mut RequestContext<'_>,
    ) {
        let path = self.config.process.source.path.clone();
        if path.is_empty() {
            let why = "ERR The server is running without a config file";
            return Reply::new(cx.buffer, session.protocol).error(why);
        }
        // A transaction gets its reply before the file is written. Sentinels send CONFIG REWRITE in
        // a transaction, so that a new role survives a restart.
        let in_transaction = session.transaction.running.is_some();
        if in_transaction {
            Reply::new(cx.buffer, session.protocol).ok();
        } else {
            session.waiting.begin(Awaited::Rewrite);
        }
        let conn = (!in_transaction).then_some(session.conn);
        self.rewriting.begin(conn, self.file_ids.next(), path, extent, cx.out);
    }
}

/// The first TLS directive among the changes.
fn tls_directive(changes: &[Change]) -> Option<&'static str> {
    changes.iter().map(|(directive, _)| directive.name).find(|name| name.starts_with("tls-"))
}

fn proxy_error(why: &str) -> String {
    format!("{FAILED} 'proxy-port') - {}", wire::words::one_line(why))
}

fn tls_error(changes: &[Change]) -> String {
    let name = tls_directive(changes).unwrap_or_default();
    format!("{FAILED} '{name}') - Unable to update TLS configuration. Check server logs.")
}

/// CONFIG GET. It omits the passwords that the user may not read, because a program would take a
/// placeholder for the password.
pub(super) fn get(
    config: &Config,
    patterns: &[&[u8]],
    permissions: &Permissions<'_>,
    reply: &mut Reply<'_>,
) {
    let mut found = std::collections::BTreeMap::new();
    for pattern in patterns {
        found.extend(matching(pattern));
    }
    if !permissions.may_read_passwords() {
        found.retain(|_, directive| !directive.is_secret());
    }
    reply.map(found.len());
    for (name, directive) in found {
        reply.field(name).bulk(&config.value(directive));
    }
}

/// Whether `name` is this directive or an alias of it.
fn is_same(name: &[u8], directive: &Directive) -> bool {
    std::str::from_utf8(name).ok().and_then(find).is_some_and(|other| other.name == directive.name)
}
