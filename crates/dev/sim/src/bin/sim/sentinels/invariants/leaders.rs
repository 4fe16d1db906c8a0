//! Invariant: each epoch has at most one leader, and a Sentinel votes once per epoch, even across
//! restarts. Checked on the Sentinels' logs.
//!
//! A vote that no peer has received may be lost in a crash.

use crate::deployment::Outcome;
use sim::Entry;
use std::collections::BTreeMap;

/// Checks the whole transcript of a run with this number of Sentinels.
pub(in crate::sentinels) fn check_one_leader_per_epoch(
    lines: &[Entry],
    sentinels: usize,
) -> Outcome<()> {
    let mut election = Election { majority: sentinels / 2 + 1, ..Election::default() };
    for line in lines {
        // `machine 7 Warning: +vote-for-leader ID 3`
        let [_, machine, text] = line.text.splitn(3, ' ').collect::<Vec<_>>()[..] else { continue };
        let outcome = election.on_line(machine, text.strip_prefix("Warning: ").unwrap_or(text));
        outcome.map_err(|why| format!("at {:.3} s {why}", line.time as f64 / 1e9))?;
    }
    Ok(())
}

/// What a Sentinel's log has said so far.
#[derive(Default)]
struct Log {
    id: String,
    /// The epoch that it named last.
    epoch: u64,
    /// The epoch of its own try, and whether an operator wanted that.
    tries: (u64, bool),
    is_asked: bool,
    /// By epoch, in this life.
    votes: BTreeMap<u64, String>,
}

impl Log {
    fn votes(&mut self, leader: &str, epoch: u64) -> Outcome<()> {
        match self.votes.insert(epoch, leader.into()) {
            Some(other) => {
                Err(format!("{} votes for {leader} in epoch {epoch}, and has for {other}", self.id))
            }
            None => Ok(()),
        }
    }
}

#[derive(Default)]
struct Election {
    majority: usize,
    /// By machine.
    logs: BTreeMap<String, Log>,
    /// By epoch and voter: the votes that somebody counts.
    votes: BTreeMap<(u64, String), String>,
    leaders: BTreeMap<u64, String>,
}

impl Election {
    fn on_line(&mut self, machine: &str, text: &str) -> Outcome<()> {
        let log = self.logs.entry(machine.into()).or_default();
        let number = |epoch: &str| epoch.parse().unwrap_or(0);
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["restarts"] => *log = Log { id: log.id.clone(), ..Log::default() },
            ["Sentinel", "ID", "is", id] => log.id = id.into(),
            ["+new-epoch", epoch] => log.epoch = number(epoch),
            ["Executing", "user", "requested", ..] => log.is_asked = true,
            ["+try-failover", ..] => log.tries = (log.epoch, std::mem::take(&mut log.is_asked)),
            ["+vote-for-leader", leader, epoch] => log.votes(leader, number(epoch))?,
            [voter, "voted", "for", leader, epoch] => self.counts(voter, leader, number(epoch))?,
            ["+elected-leader", ..] => self.leads(machine)?,
            _ => {}
        }
        Ok(())
    }

    fn counts(&mut self, voter: &str, leader: &str, epoch: u64) -> Outcome<()> {
        match self.votes.insert((epoch, voter.into()), leader.into()) {
            Some(other) if other != leader => {
                Err(format!("{voter} has voted for {leader} and for {other} in epoch {epoch}"))
            }
            _ => Ok(()),
        }
    }

    /// A Sentinel says that it was elected.
    fn leads(&mut self, machine: &str) -> Outcome<()> {
        let log = &self.logs[machine];
        let (id, (epoch, is_asked)) = (log.id.clone(), log.tries);
        // SENTINEL FAILOVER needs no votes.
        if is_asked {
            return Ok(());
        }
        if let Some(own) = log.votes.get(&epoch).cloned() {
            self.counts(&id, &own, epoch)?;
        }
        let of_epoch = self.votes.range((epoch, String::new())..(epoch + 1, String::new()));
        let votes = of_epoch.filter(|(_, leader)| **leader == id).count();
        if votes < self.majority {
            return Err(format!("{id} leads epoch {epoch} with {votes} votes"));
        }
        match self.leaders.insert(epoch, id.clone()) {
            Some(other) => Err(format!("{id} and {other} lead epoch {epoch}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(lines: &[&str]) -> Outcome<()> {
        let entry = |line: &&str| Entry {
            time: 0,
            host: String::from("v"),
            text: format!("machine {line}"),
        };
        check_one_leader_per_epoch(&lines.iter().map(entry).collect::<Vec<Entry>>(), 3)
    }

    #[test]
    fn a_double_vote_is_caught_once_a_peer_has_seen_the_first() {
        let mut lines = vec![
            "1 Warning: Sentinel ID is a",
            "2 Warning: Sentinel ID is b",
            "1 Warning: +new-epoch 1",
            "1 Warning: +try-failover master g",
            "1 Warning: +vote-for-leader a 1",
            "2 Warning: +vote-for-leader a 1",
        ];
        let (vote, heard) = ("2 Warning: +vote-for-leader c 1", "1 Warning: b voted for a 1");
        assert_eq!(check(&lines), Ok(()));
        assert!(check(&[&lines[..], &[vote]].concat()).is_err());
        assert!(check(&[&lines[..], &["1 Warning: +elected-leader master g"]].concat()).is_err());
        lines.extend(["2 restarts", vote]);
        assert_eq!(check(&lines), Ok(()));
        lines.extend([heard, "1 Warning: +elected-leader master g"]);
        assert_eq!(check(&lines), Ok(()));
        assert!(check(&[&lines[..], &["3 Warning: b voted for c 1"]].concat()).is_err());
    }
}
