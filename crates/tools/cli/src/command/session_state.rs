//! Tracks the connection state that commands change, to restore it after a reconnect.

use super::Outcome;
use crate::options::Protocol;
use crate::session::Session;
use client::Credentials;

/// Records the effect of a command on the session.
pub(super) fn update_session(session: &mut Session, words: &[&[u8]], outcome: &Outcome) {
    let name = words[0].to_ascii_lowercase();
    let done = !matches!(outcome, Outcome::Error);
    match (&name[..], words.len()) {
        (b"select", 2) if done => {
            let number = std::str::from_utf8(words[1]).ok().and_then(|word| word.parse().ok());
            session.selected = number.unwrap_or(session.selected);
            session.target.database = session.selected;
            session.wrong_database = false;
        }
        (b"auth", 2 | 3) if done => {
            let user = (words.len() == 3).then(|| words[1].to_vec());
            let password = words[words.len() - 1].to_vec();
            session.connector.credentials = Some(Credentials { user, password });
            // Retry a SELECT that failed before authentication; `select` reports errors.
            let _ = session.select();
        }
        (b"hello", 2..) if done => apply_hello(session, &words[1..]),
        (b"multi", 1) if done => session.before_multi = Some(session.selected),
        (b"exec", 1) => {
            let before = session.before_multi.take();
            if let Some(before) = before.filter(|_| !matches!(outcome, Outcome::Done)) {
                (session.selected, session.target.database) = (before, before);
            }
        }
        (b"discard", 1) if done => {
            if let Some(before) = session.before_multi.take() {
                (session.selected, session.target.database) = (before, before);
            }
        }
        (b"reset", 1) if done => {
            session.before_multi = None;
            (session.selected, session.target.database) = (0, 0);
            session.target.protocol = Protocol::Default;
        }
        _ => {}
    }
}

/// HELLO chooses the protocol, and may log in: `HELLO 3 AUTH user password SETNAME name`.
fn apply_hello(session: &mut Session, words: &[&[u8]]) {
    session.target.protocol = if words[0] == b"3" { Protocol::Three } else { Protocol::Default };
    let mut rest = &words[1..];
    while let [word, after @ ..] = rest {
        if let (true, [user, password, ..]) = (word.eq_ignore_ascii_case(b"auth"), after) {
            let (user, password) = (Some(user.to_vec()), password.to_vec());
            session.connector.credentials = Some(Credentials { user, password });
            return;
        }
        // SETNAME and its value.
        rest = after.get(1..).unwrap_or_default();
    }
}
