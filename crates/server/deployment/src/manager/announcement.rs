//! What the manager sends to each member with its polls.

use crate::report::{Report, ReportError};

/// The state of the deployment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// It is as declared.
    Ok,
    /// The manager is changing it.
    Changing,
    /// The manager waits for a server, or for the operator.
    Waiting,
}

impl State {
    /// The value in INFO.
    pub fn name(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::Changing => "changing",
            State::Waiting => "waiting",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        [State::Ok, State::Changing, State::Waiting].into_iter().find(|state| state.name() == name)
    }
}

/// A state, and a sentence about any state but [`State::Ok`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Status {
    /// The state.
    pub state: State,
    /// The next step, or the problem.
    pub text: String,
}

impl Status {
    pub(super) fn new(state: State, text: impl Into<String>) -> Self {
        Status { state, text: text.into() }
    }
}

/// The arguments of DEPLOYMENT REPORT.
#[derive(Clone, Debug)]
pub struct Announcement {
    /// The manager's own report.
    pub report: Report,
    pub(super) status: Status,
    /// The run ID of the recipient if that is ready, and otherwise empty.
    pub(super) ready: String,
    /// The primary is about to be replaced, so proxy ports should hold their requests.
    pub is_leaving: bool,
    /// Until this [`Report::clock`] of the recipient, no revocation that the manager lacks can be
    /// confirmed.
    pub(super) trusted_until: u64,
}

impl Announcement {
    /// Parses the arguments.
    pub fn parse(words: &[&[u8]]) -> Option<Self> {
        let words = words.iter().take(6).map(|word| str::from_utf8(word).ok());
        let words: Vec<&str> = words.collect::<Option<_>>()?;
        let [report, state, text, ready, is_leaving, trusted_until] = words[..] else {
            return None;
        };
        Some(Announcement {
            report: Report::parse(report).ok()?,
            status: Status::new(State::parse(state)?, text),
            ready: ready.into(),
            is_leaving: is_leaving == "1",
            trusted_until: trusted_until.parse().ok()?,
        })
    }

    /// Whether the arguments are those of a manager whose release is refused.
    pub fn is_from_older_release(words: &[&[u8]]) -> bool {
        let report = words.first().and_then(|word| str::from_utf8(word).ok());
        report.is_some_and(|text| Report::parse(text) == Err(ReportError::OlderRelease))
    }

    /// The arguments for one recipient.
    pub(super) fn words(
        own: &Report,
        status: &Status,
        ready: &str,
        is_leaving: bool,
        trusted_until: u64,
    ) -> [String; 6] {
        let (is_leaving, state) = (u8::from(is_leaving).to_string(), status.state.name().into());
        let (text, trusted_until) = (status.text.clone(), trusted_until.to_string());
        [own.to_string(), state, text, ready.into(), is_leaving, trusted_until]
    }
}
