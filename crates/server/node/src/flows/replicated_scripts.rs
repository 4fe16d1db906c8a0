//! Scripts in the replication stream or the AOF. Redis before 5 wrote EVAL itself, not its effects.

use super::apply::ApplyError;
use crate::node::Node;
use crate::scripting::ScriptSha;
use machine::{Level, Now, Out};
use script::{Call, Host, Outcome, Propagation, digest};
use wire::command::{self, Command, CommandId, flag};
use wire::number;
use wire::reply::{Protocol, Reply};
use wire::request::encode;
use wire::value::{self, Value};

/// Those versions start every script with the same random numbers.
const RESEED: &[u8] = b"math.randomseed(0)";

/// The server as such a script sees it: nothing is checked, because the primary has run it.
struct Applier<'n> {
    node: &'n mut Node,
    now: Now,
    out: &'n mut Out,
    /// It has called a command that this version lacks.
    is_unsupported: bool,
}

impl Host for Applier<'_> {
    fn call(&mut self, args: &[&[u8]], reply: &mut Vec<u8>) {
        let Some(spec) = self.node.command_in_stream(args[0]).filter(|spec| spec.implemented)
        else {
            self.is_unsupported = true;
            return reply.extend_from_slice(b"-ERR Unknown Redis command called from script\r\n");
        };
        if self.node.specs[spec.id as usize].handler.is_some() || !spec.subcommands.is_empty() {
            // A script that fails here has failed on the primary, with the same effects.
            let db = self.node.stream.applied_db();
            let _ = self.node.apply_to_data(spec, db, args, &[], self.now, reply);
            sort_unordered(spec, reply);
        } else {
            let applied = self.node.apply_spec(spec, args, &[], self.now, self.out);
            self.is_unsupported |= applied.is_err() && spec.flags.has(flag::WRITE);
            reply.extend_from_slice(if spec.id == CommandId::Publish {
                b":0\r\n"
            } else {
                b"+OK\r\n"
            });
        }
        if reply.is_empty() {
            reply.extend_from_slice(b"-ERR Wrong number of args calling Redis command\r\n");
        }
    }

    fn set_protocol(&mut self, protocol: Protocol) {
        self.is_unsupported |= protocol != Protocol::Resp2;
    }

    fn set_propagation(&mut self, _: Propagation) {}

    fn may_run(&mut self, args: &[&[u8]]) -> Option<bool> {
        command::lookup(args.first()?).map(|_| true)
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        self.out.log(level, format_args!("{}", String::from_utf8_lossy(text)));
    }
}

/// Those versions sort the replies that have no order, so that a replica gets the same.
fn sort_unordered(spec: &Command, reply: &mut Vec<u8>) {
    use CommandId::{Hkeys, Hvals, Keys, Sdiff, Sinter, Smembers, Sunion};
    if matches!(spec.id, Hkeys | Hvals | Keys | Sdiff | Sinter | Smembers | Sunion)
        && let Ok(Some((Value::Array(elements), _))) = value::decode(reply)
    {
        let mut elements: Vec<&[u8]> = elements.iter().filter_map(Value::as_bytes).collect();
        elements.sort_unstable();
        reply.clear();
        encode(&elements, reply);
    }
}

impl Node {
    /// Applies EVAL, EVALSHA or SCRIPT.
    #[cold]
    pub(super) fn apply_script(
        &mut self,
        spec: &Command,
        args: &[&[u8]],
        now: Now,
        out: &mut Out,
    ) -> Result<(), ApplyError> {
        let (name, keys, rest) = match (spec.id, args) {
            (CommandId::Script, [_, word, text]) if word.eq_ignore_ascii_case(b"load") => {
                return self.keep_script(text).map(drop);
            }
            (CommandId::Script, _) => return Ok(()),
            (CommandId::Eval, [_, text, keys, rest @ ..]) => (self.keep_script(text)?, keys, rest),
            (_, [_, name, keys, rest @ ..]) => {
                let name = ScriptSha::try_from(name.to_ascii_lowercase());
                (name.map_err(|_| ApplyError::Unsupported)?, keys, rest)
            }
            _ => return Err(ApplyError::Unsupported),
        };
        let split = number::parse_usize(keys).and_then(|keys| rest.split_at_checked(keys));
        let (keys, values) = split.ok_or(ApplyError::Unsupported)?;
        let reseed = self.keep_script(RESEED)?;
        self.run_to_end(&reseed, &[], &[], now, out)?;
        let db = self.stream.applied_db();
        let result = self.run_to_end(&name, keys, values, now, out);
        self.stream.set_applied_db(db);
        result
    }

    fn keep_script(&mut self, text: &[u8]) -> Result<ScriptSha, ApplyError> {
        let name =
            ScriptSha::try_from(digest(text).as_bytes()).map_err(|_| ApplyError::Unsupported)?;
        self.scripting.keep_replicated(name, text);
        Ok(name)
    }

    fn run_to_end(
        &mut self,
        name: &ScriptSha,
        keys: &[&[u8]],
        args: &[&[u8]],
        now: Now,
        out: &mut Out,
    ) -> Result<(), ApplyError> {
        let callee = self.scripting.replicated_callee(name).ok_or(ApplyError::Unsupported)?;
        let mut engine = self.scripting.take_engine(false).ok_or(ApplyError::Unsupported)?;
        let mut applier = Applier { node: self, now, out, is_unsupported: false };
        let mut unread = Vec::new();
        let mut reply = Reply::new(&mut unread, Protocol::Resp2);
        let call = Call { name: &callee.name, keys, args };
        let mut outcome = engine.start(&callee.script, call, &mut applier, &mut reply);
        while outcome == Outcome::Paused {
            outcome = engine.resume(&callee.name, &mut applier, &mut reply);
        }
        let is_unsupported = applier.is_unsupported;
        self.scripting.put_back(engine);
        if is_unsupported { Err(ApplyError::Unsupported) } else { Ok(()) }
    }

    /// After a rewrite the AOF needs these scripts again, for the EVALSHA that will follow.
    pub(super) fn log_replicated_scripts(&mut self) {
        let mut commands = Vec::new();
        for text in self.scripting.replicated() {
            encode::<[u8]>(&[b"SCRIPT", b"LOAD", text], &mut commands);
        }
        self.files.aof_mut().write_local(&commands);
    }
}
