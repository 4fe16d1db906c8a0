//! A damaged `lossless-PORT.conf` or nodes.conf on a server with the `deployment-*` directives, or
//! the files of a member that has been found to be a clone.
//!
//! Such a server has no node ID or shard of its own, and cannot use its data.
//! This state machine runs before the server does. It waits until the other servers serve all keys,
//! and renames the files. The server then joins like one whose disk has been replaced.

use crate::persistence::SetAside;
use crate::recovery::restart_record_name;
use authority::mode::Supersession;
use config::Config;
use deployment::ServiceWatch;
use lossless::{State, StateFile, WitnessService};
use machine::{Action, Event, Instant, Level, Machine, Now, Out, Span};

/// When the log first says what the server is waiting for, and how often it repeats that.
const FIRST_REPORT: Span = Span::secs(3);
const REPORT_PERIOD: Span = Span::secs(30);

/// The state machine. It exits with [`FreshStart::DONE`] when the server may start.
pub struct FreshStart {
    /// The file that cannot be used, and the rest of a sentence about it.
    path: String,
    why: String,
    watch: ServiceWatch,
    files: SetAside,
    next_report: Option<Instant>,
}

impl FreshStart {
    /// The exit status after all files have been renamed. Any other is that of the process.
    pub const DONE: i32 = -1;

    /// Returns the state machine if a file is damaged. `read` returns the content of a file, unless
    /// that is missing or cannot be read.
    pub fn if_needed(config: &Config, read: impl Fn(&str) -> Option<Vec<u8>>) -> Option<Self> {
        if !config.is_declared() {
            return None;
        }
        let state_path = StateFile::file_name(config.main_port());
        let nodes_path = config.cluster.enabled.then_some(&config.cluster.config_file);
        let mut paths = vec![config.dbfilename.clone(), restart_record_name(config.main_port())];
        let (path, why, id) = match read(&state_path).map(State::parse).transpose() {
            Err(why) => (state_path.clone(), format!("is damaged: {why}"), None),
            Ok(Some(State {
                membership: Some(member),
                supersession: Some(Supersession::Duplicate),
                ..
            })) => {
                // Its ID as a witness is that of the original too.
                paths.push(WitnessService::file_name(config.main_port()));
                let why = "is a copy of another server's file".into();
                (state_path.clone(), why, Some(member.deployment))
            }
            Ok(state) => {
                let id = state.and_then(|state| state.membership).map(|member| member.deployment);
                let path = nodes_path?;
                let why = find_damage(&read(path)?, id.is_some(), config)?;
                (path.clone(), format!("is damaged: {why}"), id)
            }
        };
        paths.extend(nodes_path.cloned());
        paths.push(state_path);
        // The damaged file is renamed last, so that the next start completes an interrupted run.
        paths.sort_by_key(|other| *other == path);
        let watch = ServiceWatch::new(config.declaration(), id, config.witness_link_options());
        let files = SetAside::new(Some(&config.aof), paths);
        Some(FreshStart { path, why, watch, files, next_report: None })
    }
}

/// What is wrong with a nodes.conf, if anything.
fn find_damage(content: &[u8], is_member: bool, config: &Config) -> Option<String> {
    let content = &*wire::text_file::normalize(content);
    // Any other node may begin with an empty file, as in Redis.
    let has_last_line = content.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"vars"));
    if is_member && !has_last_line {
        return Some("it is truncated".into());
    }
    let checked = cluster::check_nodes_conf(content, config.tls.cluster);
    checked.err().filter(|_| !content.is_empty()).map(|line| format!("line {line} is invalid"))
}

impl Machine for FreshStart {
    fn handle(&mut self, now: Now, event: Event<'_>, out: &mut Out) {
        match &event {
            Event::Started => {
                let FreshStart { path, why, .. } = self;
                let next = "Waiting until the other servers serve all keys. This server then \
                            renames its files and resyncs. If no other copy is left, see 'Damaged \
                            files' on the manual's page on outages";
                out.log(Level::Warning, format_args!("'{path}' {why}. {next}"));
            }
            Event::Signal(_) => return out.act(Action::Exit { status: 0 }),
            Event::FileDone { result, .. } => match self.files.on_file_done(result, out) {
                Ok(true) => return out.act(Action::Exit { status: FreshStart::DONE }),
                Ok(false) => {}
                Err(error) => {
                    out.log(Level::Warning, format_args!("Cannot rename the files: {error}"));
                    return out.act(Action::Exit { status: 1 });
                }
            },
            _ => {}
        }
        self.watch.handle(&event, now.mono, out);
        if !self.files.has_begun() && self.watch.is_served() {
            self.files.begin(now, out);
        } else if *self.next_report.get_or_insert(now.mono + FIRST_REPORT) <= now.mono {
            self.next_report = Some(now.mono + REPORT_PERIOD);
            let peers = self.watch.describe_peers().join("; ");
            out.log(Level::Warning, format_args!("Still waiting for the other servers: {peers}"));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.watch.deadline()
    }
}
