//! How the operator sends commands to the servers of the first deployment.

use super::events::LIMIT;
use super::pods::Site;
use crate::deployment::Outcome;
use crate::setup::Console;
use deployment::Report;
use machine::Span;
use sim::local_client::{encode, show};

/// Longer than a server waits for its witnesses.
const REPLY_TIMEOUT: Span = Span::secs(6);

impl Site {
    /// The servers that are running.
    pub(super) fn running(&self) -> Vec<usize> {
        let pods = &self.sets[0].pods;
        (0..pods.len()).filter(|number| pods[*number].is_running(&self.world)).collect()
    }

    pub(super) fn report(&self, number: usize) -> Option<Report> {
        self.sets[0].pods[number].report(&self.world)
    }

    fn console(&self, number: usize) -> Console {
        self.sets[0].pods[number].console.clone().expect("a started server has a console")
    }

    /// Sends a command without waiting for its reply.
    pub(super) fn send(&mut self, number: usize, words: &[&str]) {
        self.world.note(&format!("operator to server {number}: {}", words.join(" ")));
        let console = self.console(number);
        console.discard_replies();
        console.send(&mut self.world, encode(words));
    }

    /// Ends the connection, as the end of a tool does.
    pub(super) fn hang_up(&mut self, number: usize) -> Outcome<()> {
        self.console(number).hang_up(&mut self.world);
        self.run(Span::millis(100))
    }

    /// Sends a command, and returns its reply unless that is an error or does not arrive.
    pub(super) fn ask(&mut self, number: usize, words: &[&str]) -> Outcome<Option<String>> {
        self.send(number, words);
        let end = self.world.time() + REPLY_TIMEOUT.0;
        while self.world.time() < end {
            self.run(Span::millis(2))?;
            let Some(reply) = self.console(number).take_reply() else { continue };
            let text = show(&reply);
            if text.starts_with('-') {
                self.world.note(&format!("server {number} replies {text}"));
                return Ok(None);
            }
            return Ok(Some(text));
        }
        self.hang_up(number)?;
        Ok(None)
    }

    /// Repeats an attempt every half second until it succeeds.
    pub(super) fn repeat_until(
        &mut self,
        goal: &str,
        mut attempt: impl FnMut(&mut Site) -> Outcome<bool>,
    ) -> Outcome<()> {
        let end = self.world.time() + LIMIT.0;
        while !attempt(self)? {
            if self.world.time() > end {
                let state = super::checks::describe(&self.sets[0], &self.world);
                return Err(format!("the operator waits in vain until {goal} ({state})"));
            }
            self.run(Span::millis(500))?;
        }
        Ok(())
    }
}
