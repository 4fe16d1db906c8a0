//! FUNCTION and FCALL.

mod change;

use crate::node::Node;
use crate::request::RequestContext;
use crate::scripting::{Callee, ScriptRules};
use change::LibraryChange;
use machine::Now;
use script::Function;
use session::Session;
use store::effects::Effects;
use store::rdb::payload;
use wire::command::{self, CommandId};
use wire::reply::Reply;
use wire::{glob, number};

const NO_SLOTS: &str = "ERR This server has no slots, and so no function libraries. Send the \
    command to a primary, or to a proxy port";

impl Node {
    /// FCALL and FCALL_RO.
    pub(super) fn fcall(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let spec = command::get(id);
        self.monitors.feed_always(spec, session, args, cx.now.wall, cx.buffer, cx.out);
        match self.prepare_function(id, session, args, cx) {
            Ok((callee, keys, rules)) => {
                let spec = command::get(id);
                self.begin_script(spec, callee, (keys, args), rules, session, cx);
            }
            Err(why) => Reply::new(cx.buffer, session.protocol).error(&why),
        }
    }

    /// Returns the function, its number of keys and its restrictions, or the error reply.
    fn prepare_function(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) -> Result<(Callee, usize, ScriptRules), String> {
        let libraries = self.scripting.libraries();
        libraries.sync(&self.data.keyspace.functions, cx.out);
        let function = libraries.find(args[1]).ok_or("ERR Function not found")?;
        let (flags, script) = (function.flags, function.script);
        let callee = Callee { name: function.name.clone(), script, function: true };
        let keys = number::parse_i64(args[2]).ok_or("ERR Bad number of keys provided")?;
        if keys > args.len() as i64 - 3 {
            return Err("ERR Number of keys can't be greater than number of args".into());
        }
        let keys = usize::try_from(keys).map_err(|_| "ERR Number of keys can't be negative")?;
        let rules = self.rules(flags, id == CommandId::FcallRo, session, cx)?;
        Ok((callee, keys, rules))
    }

    /// FUNCTION.
    pub(super) fn function_command(
        &mut self,
        id: CommandId,
        session: &mut Session,
        args: &[&[u8]],
        cx: &mut RequestContext<'_>,
    ) {
        let reply_start = cx.buffer.len();
        let reply = &mut Reply::new(cx.buffer, session.protocol);
        if id == CommandId::FunctionKill {
            return self.kill_script(true, reply);
        }
        let texts = &self.data.keyspace.functions;
        self.scripting.libraries().sync(texts, cx.out);
        let change = match id {
            CommandId::FunctionDump => return reply.bulk(&payload::encode_functions(texts)),
            CommandId::FunctionStats => return self.function_stats(cx.now, reply),
            CommandId::FunctionList => return self.function_list(&args[2..], reply),
            _ => LibraryChange::parse(id, &args[2..]),
        };
        let is_own_change = self.role.is_primary() && !self.files.is_loading();
        let clustering = self.clustering.as_ref().filter(|_| is_own_change);
        let is_shared = clustering.is_some() && self.is_member();
        if self.config.is_declared() && clustering.is_some_and(|own| !own.holds_slots()) {
            return reply.error(NO_SLOTS);
        }
        let outcome = change.and_then(|change| {
            let texts = &mut self.data.keyspace.functions;
            let shared = self.member.libraries();
            if !shared.is_some_and(|shared| change.repeats_delivery(shared, texts)) {
                change.apply(self.scripting.libraries(), texts, cx.out)?;
                record_effects(id, args, &mut self.data.effects);
            }
            Ok(change)
        });
        let change = match outcome {
            Ok(change) => change,
            Err(why) => return reply.error(&format!("ERR {why}")),
        };
        match &change {
            LibraryChange::Load { name, .. } => reply.bulk(name.as_bytes()),
            _ => reply.ok(),
        }
        if is_shared {
            self.share_libraries(change.scope(), reply_start, session, cx);
        }
    }

    /// FUNCTION STATS.
    fn function_stats(&mut self, now: Now, reply: &mut Reply<'_>) {
        if self.scripting.paused().is_some_and(|run| !run.callee.function) {
            return reply.error(self.busy_error());
        }
        reply.map(2);
        reply.bulk(b"running_script");
        match self.scripting.paused() {
            None => reply.null(),
            Some(run) => {
                reply.map(3);
                reply.field("name").bulk(run.callee.name.as_bytes());
                reply.bulk(b"command");
                let (_, args, _) = run.request.get(0);
                reply.bulks(args.iter());
                reply.bulk(b"duration_ms");
                reply.integer((now.mono.since(run.began.mono).0 / 1_000_000) as i64);
            }
        }
        reply.field("engines").map(1);
        reply.field("LUA").map(2);
        let counts = self.scripting.function_sizes();
        reply.field("libraries_count").integer(counts.libraries as i64);
        reply.field("functions_count").integer(counts.functions as i64);
    }

    /// FUNCTION LIST.
    fn function_list(&mut self, words: &[&[u8]], reply: &mut Reply<'_>) {
        let (pattern, with_code) = match list_options(words) {
            Ok(options) => options,
            Err(why) => return reply.error(&format!("ERR {why}")),
        };
        let libraries = self.scripting.libraries().iter();
        let shown: Vec<_> = libraries
            .filter(|(name, ..)| pattern.is_none_or(|p| glob::matches_ignoring_case(p, name)))
            .collect();
        reply.array(shown.len());
        for (name, text, functions) in shown {
            reply.map(if with_code { 4 } else { 3 });
            reply.field("library_name").bulk(name);
            reply.field("engine").bulk(b"LUA");
            reply.field("functions").array(functions.len());
            for function in functions {
                show(function, reply);
            }
            if with_code {
                reply.field("library_code").bulk(text);
            }
        }
    }
}

fn show(function: &Function, reply: &mut Reply<'_>) {
    reply.map(3);
    reply.field("name").bulk(function.name.as_bytes());
    reply.bulk(b"description");
    match &function.description {
        Some(text) => reply.bulk(text),
        None => reply.null(),
    }
    reply.field("flags").set(function.flags.names().count());
    function.flags.names().for_each(|name| reply.simple(name));
}

/// LIBRARYNAME's pattern, and whether there is WITHCODE.
fn list_options<'a>(words: &[&'a [u8]]) -> Result<(Option<&'a [u8]>, bool), String> {
    let (mut pattern, mut with_code) = (None, false);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if !with_code && word.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if pattern.is_none() && word.eq_ignore_ascii_case(b"libraryname") {
            pattern = Some(*words.next().ok_or("library name argument was not given")?);
        } else {
            return Err(format!("Unknown argument {}", String::from_utf8_lossy(word)));
        }
    }
    Ok((pattern, with_code))
}

fn record_effects(id: CommandId, args: &[&[u8]], effects: &mut Effects) {
    if id != CommandId::FunctionRestore {
        return effects.verbatim(1);
    }
    let (payload, mut args) = (payload::functions_in_version_10(args[2]), args.to_vec());
    args[2] = &payload;
    effects.command(1, &args);
}
