//! The CLUSTER subcommands that the control plane executes.

use crate::NodeId;
use crate::announcer::Deferred;
use crate::cluster::Cluster;
use crate::command::{Command, CommandResult, lossy, ok, slot_number};
use crate::members::MemberKey;
use crate::message::DataPlaneState;
use crate::ownership::MAY_BE_REPLACED;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use machine::{Level, Now, Out};
use wire::number::parse_i64;

/// Whether the command only starts a failover, so that its reply need not wait for a save.
fn only_begins(words: &[Vec<u8>]) -> bool {
    let is = |at: usize, name| words.get(at).is_some_and(|word| word.eq_ignore_ascii_case(name));
    is(0, b"failover") && !is(1, b"takeover")
}

impl Cluster {
    /// Runs a command. The reply waits until the data plane has applied the change and nodes.conf
    /// is saved. `kept`: a replica has the change, so it does not depend on the file.
    pub(crate) fn run_command(&mut self, now: Now, command: &Command, kept: bool, out: &mut Out) {
        let Command { number, words, held } = command;
        let durable = match self.valid_setslot(command) {
            Some(request) => self.slots.must_be_saved(request, kept, &self.members),
            None => command.slot().is_none() && !only_begins(words),
        };
        let then = Deferred::Reply(*number, self.reply(now, words, *held, out).into_bytes());
        if durable {
            self.after_apply_and_save(then);
        } else {
            self.after_apply_only(then);
        }
    }

    /// Runs several commands with no bus packet processed in between.
    pub(crate) fn transaction(
        &mut self,
        now: Now,
        number: u64,
        commands: &[(Vec<Vec<u8>>, DataPlaneState)],
        out: &mut Out,
    ) {
        let mut text = format!("*{}\r\n", commands.len());
        for (words, held) in commands {
            // A transaction cannot wait.
            text += &if self
                .lacks_lease_for(now, &Command { number, words: words.clone(), held: *held })
            {
                format!("-ERR {MAY_BE_REPLACED}\r\n")
            } else {
                self.reply(now, words, *held, out)
            };
        }
        self.note_done(commands, out);
        self.after_apply_and_save(Deferred::Reply(number, text.into_bytes()));
    }

    fn reply(
        &mut self,
        now: Now,
        words: &[Vec<u8>],
        held: DataPlaneState,
        out: &mut Out,
    ) -> String {
        let answer = if !self.has_begun() {
            Err("The cluster configuration is being loaded".into())
        } else {
            self.answer(now, words, held, out)
        };
        match answer {
            Ok(text) => format!("{text}\r\n"),
            Err(why) => format!("-ERR {why}\r\n"),
        }
    }

    fn answer(
        &mut self,
        now: Now,
        words: &[Vec<u8>],
        held: DataPlaneState,
        out: &mut Out,
    ) -> CommandResult {
        let empty = held.no_keys;
        let name = words.first().map(|word| word.to_ascii_lowercase()).unwrap_or_default();
        let arguments = words.get(1..).unwrap_or_default();
        match (name.as_slice(), arguments) {
            (b"meet", [ip, port]) => self.meet(now, ip, port, None),
            (b"meet", [ip, port, bus_port]) => self.meet(now, ip, port, Some(bus_port)),
            (b"addslots", [_, ..]) => self.change_slots(arguments, false, false, out),
            (b"delslots", [_, ..]) => self.change_slots(arguments, false, true, out),
            (b"addslotsrange", [_, _, ..]) => self.change_slots(arguments, true, false, out),
            (b"delslotsrange", [_, _, ..]) => self.change_slots(arguments, true, true, out),
            (b"flushslots", []) if !empty => {
                Err("DB must be empty to perform CLUSTER FLUSHSLOTS.".into())
            }
            (b"flushslots", []) => {
                let me = self.members.my_key();
                self.slots.clear(me, &mut self.members);
                ok()
            }
            (b"setslot", [_, _, ..]) => self.set_slot(now, arguments, held.keys_in_slot, out),
            (b"replicate", [id]) => self.replicate(now, id, empty, out),
            (b"replicate", [no, one])
                if no.eq_ignore_ascii_case(b"no") && one.eq_ignore_ascii_case(b"one") =>
            {
                if self.members.me().is_replica() {
                    self.stop_replicating(out);
                    self.start_new_shard(now, out);
                }
                ok()
            }
            (b"forget", [id]) => self.forget(now, id, out),
            (b"set-config-epoch", [epoch]) => self.set_config_epoch(epoch, out),
            (b"failover", [] | [_]) => {
                let option = arguments.first().map(|word| word.to_ascii_lowercase());
                let done = self.fail_over(now, &option.unwrap_or_default(), out);
                done.map_err(String::from).and_then(|()| ok())
            }
            (b"bumpepoch", []) => Ok(self.bump_epoch(out)),
            (b"saveconfig", []) => {
                self.storage.dirty = true;
                ok()
            }
            (b"count-failure-reports", [id]) => {
                let key = self.named(id)?;
                Ok(format!(":{}", self.reports.count(key, self.config.timeout(), now.mono)))
            }
            (b"links", [version]) => Ok(self.describe_links(version, out)),
            (b"reset", [] | [_]) => self.reset(now, arguments.first(), empty, out),
            _ => {
                let name = lossy(words.first().map(Vec::as_slice).unwrap_or_default());
                Err(format!(
                    "unknown subcommand or wrong number of arguments for '{name}'. \
                     Try CLUSTER HELP."
                ))
            }
        }
    }

    fn named(&self, id: &[u8]) -> Result<MemberKey, String> {
        let key = NodeId::parse(id).and_then(|id| self.members.key(id));
        key.ok_or_else(|| format!("Unknown node {}", lossy(id)))
    }

    fn meet(
        &mut self,
        now: Now,
        ip: &[u8],
        port: &[u8],
        bus_port: Option<&Vec<u8>>,
    ) -> CommandResult {
        let bad_port =
            |kind: &str, word: &[u8]| format!("Invalid TCP {kind} port specified: {}", lossy(word));
        let base = parse_i64(port).ok_or_else(|| bad_port("base", port))?;
        let bus = match bus_port {
            Some(word) => parse_i64(word).ok_or_else(|| bad_port("bus", word))?,
            None => base.saturating_add(10_000),
        };
        let valid = |port: i64| u16::try_from(port).ok().filter(|port| *port > 0);
        let address = core::str::from_utf8(ip).ok().and_then(|text| text.parse::<IpAddr>().ok());
        let (Some(address), Some(base), Some(bus)) = (address, valid(base), valid(bus)) else {
            let (ip, port) = (lossy(ip), lossy(port));
            return Err(format!("Invalid node address specified: {ip}:{port}"));
        };
        self.start_handshake(now, address, base, bus);
        ok()
    }

    fn change_slots(
        &mut self,
        words: &[Vec<u8>],
        ranges: bool,
        free: bool,
        out: &mut Out,
    ) -> CommandResult {
        let slot = |word: &Vec<u8>| slot_number(word);
        let mut spans: Vec<(u16, u16)> = Vec::new();
        if ranges && !words.len().is_multiple_of(2) {
            let name = if free { "delslotsrange" } else { "addslotsrange" };
            return Err(format!("wrong number of arguments for 'cluster|{name}' command"));
        }
        for pair in words.chunks(if ranges { 2 } else { 1 }) {
            let first = slot(&pair[0])?;
            let last = pair.get(1).map_or(Ok::<u16, String>(first), slot)?;
            if first > last {
                return Err(format!(
                    "start slot number {first} is greater than end slot number {last}"
                ));
            }
            spans.push((first, last));
        }
        let mut wanted = BTreeSet::new();
        for slot in spans.into_iter().flat_map(|(first, last)| first..=last) {
            match (self.slots.owner(slot), free) {
                (None, true) => return Err(format!("Slot {slot} is already unassigned")),
                (Some(_), false) => return Err(format!("Slot {slot} is already busy")),
                _ if !wanted.insert(slot) => {
                    return Err(format!("Slot {slot} specified multiple times"));
                }
                _ => {}
            }
        }
        let owner = (!free).then_some(self.members.my_key());
        for slot in wanted {
            if self.slots.assign_by_hand(slot, owner, &mut self.members) {
                self.note_state(slot, out);
            }
        }
        ok()
    }

    fn replicate(&mut self, now: Now, id: &[u8], empty: bool, out: &mut Out) -> CommandResult {
        let key = self.named(id)?;
        if key == self.members.my_key() {
            return Err("Can't replicate myself".into());
        }
        let target = self.members.known(key);
        if target.is_replica() {
            return Err("I can only replicate a master, not a replica.".into());
        }
        let me = self.members.me();
        if me.is_primary() && (me.slots() != 0 || !empty) {
            return Err("To set a master the node must be empty and without assigned slots.".into());
        }
        self.become_replica_of(now, target.id(), out);
        ok()
    }

    fn forget(&mut self, now: Now, id: &[u8], out: &mut Out) -> CommandResult {
        let is_banned = NodeId::parse(id).is_some_and(|id| self.forgotten.contains(id, now.mono));
        if is_banned && self.named(id).is_err() {
            // CLUSTER FORGET on another node has already propagated here.
            return ok();
        }
        let key = self.named(id)?;
        if key == self.members.my_key() {
            return Err("I tried hard but I can't forget myself...".into());
        }
        if self.members.is_my_primary(key) {
            return Err("Can't forget my master!".into());
        }
        self.forgotten.ban(self.members.known(key).id(), now.mono);
        self.drop_member(key, out);
        ok()
    }

    fn set_config_epoch(&mut self, word: &[u8], out: &mut Out) -> CommandResult {
        let Some(epoch) = parse_i64(word) else {
            return Err("value is not an integer or out of range".into());
        };
        let Ok(unsigned) = u64::try_from(epoch) else {
            return Err(format!("Invalid config epoch specified: {epoch}"));
        };
        if self.members.len() > 1 {
            return Err("The user can assign a config epoch only when the node does not know any \
                        other node."
                .into());
        }
        if self.members.me().config_epoch() != 0 {
            return Err("Node config epoch is already non-zero".into());
        }
        self.members.me_mut().set_config_epoch(unsigned);
        self.epochs.observe(unsigned);
        out.log(
            Level::Warning,
            format_args!("configEpoch set to {unsigned} via CLUSTER SET-CONFIG-EPOCH"),
        );
        ok()
    }

    fn bump_epoch(&mut self, out: &mut Out) -> String {
        let raised = self.epochs.bump(&mut self.members, out);
        let epoch = self.members.me().config_epoch();
        if raised { format!("+BUMPED {epoch}") } else { format!("+STILL {epoch}") }
    }

    fn reset(
        &mut self,
        now: Now,
        how: Option<&Vec<u8>>,
        empty: bool,
        out: &mut Out,
    ) -> CommandResult {
        let hard = match how.map(|word| word.to_ascii_lowercase()).as_deref() {
            None | Some(b"soft") => false,
            Some(b"hard") => true,
            Some(_) => return Err("syntax error".into()),
        };
        if self.members.me().is_primary() && !empty {
            return Err("CLUSTER RESET can't be called with master nodes containing keys".into());
        }
        self.stop_replicating(out);
        self.slots.clear(self.members.my_key(), &mut self.members);
        let others: Vec<MemberKey> = self.members.others().map(|(key, _)| key).collect();
        for key in others {
            self.drop_member(key, out);
        }
        if hard {
            self.epochs = Default::default();
            self.storage.durable_epoch = 0;
            let id = NodeId::random(|| self.rng.next_u64());
            let me = self.members.my_key();
            self.members.me_mut().set_config_epoch(0);
            self.members.rename(me, id);
            out.log(Level::Warning, format_args!("configEpoch set to 0 via CLUSTER RESET HARD"));
            out.log(Level::Notice, format_args!("Node hard reset, now I'm {id}"));
        }
        self.start_new_shard(now, out);
        ok()
    }

    /// Makes a replica an empty primary, and closes all open slots.
    fn stop_replicating(&mut self, out: &mut Out) {
        if self.members.me_mut().become_primary() {
            self.view.followed = None;
            self.send_to_data_plane(crate::message::ToNode::Leave, out);
        }
        self.slots.close_all();
    }

    fn start_new_shard(&mut self, now: Now, out: &mut Out) {
        self.members.me_mut().set_shard(Some(NodeId::random(|| self.rng.next_u64())));
        let status = &mut self.members.me_mut().status;
        (status.has_new_shard, status.has_fenced) = (true, false);
        self.forget_promotion(self.members.my_key());
        self.election.reset();
        self.end_manual(now, out);
        self.revoke_lease(out);
    }
}
