//! Scripts: those that are known, the machine that runs them, and the one that has paused.

mod known;
mod libraries;
mod run;

pub(crate) use known::Name;
pub(crate) use libraries::{FunctionSizes, Libraries, Policy};
pub(crate) use run::{Callee, Own, Rest, Rules, Run};

use cluster::mail::ToNode;
use known::Known;
use machine::{ConnId, Instant};
use script::{Engine, Flags, header};
use std::collections::BTreeMap;
use wire::command::CommandId;

/// What scripts take, in bytes, and how many are known.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ScriptSizes {
    pub(crate) machine: usize,
    pub(crate) texts: usize,
    pub(crate) count: usize,
}

/// See the module's documentation.
#[derive(Default)]
pub(crate) struct Scripting {
    /// Made with the first script. Whoever runs one has taken it.
    engine: Option<Box<Engine>>,
    known: Known,
    libraries: Libraries,
    /// The script that has paused.
    run: Option<Box<Run>>,
    /// It has run for too long: others are told so.
    slow: bool,
    /// The error that a script ends with has been counted.
    told: bool,
    /// What the control plane has said meanwhile.
    letters: Vec<ToNode>,
    /// The scripts that the replication stream or the AOF has named, and may call by EVALSHA.
    replicated: BTreeMap<Name, Vec<u8>>,
}

impl Scripting {
    /// The flags of a script, which is made known if its text is given; else why it cannot be run.
    pub(crate) fn find(
        &mut self,
        name: &Name,
        text: Option<&[u8]>,
        version: &str,
    ) -> Result<Flags, String> {
        if let Some(flags) = self.known.touch(name) {
            return Ok(flags);
        }
        let Some(text) = text else {
            return Err(String::from("NOSCRIPT No matching script. Please use EVAL."));
        };
        let engine = engine(&mut self.engine, version)?;
        let flags = self.known.add(name, text, engine)?;
        self.known.trim(engine);
        Ok(flags)
    }

    /// What the script or function that a request calls has said of itself, if it is known.
    pub(crate) fn flags(&self, id: CommandId, args: &[&[u8]]) -> Option<Flags> {
        use CommandId::{Eval, EvalRo, Evalsha, EvalshaRo, Fcall, FcallRo};
        let called = args.get(1)?;
        match id {
            Eval | EvalRo => header(called).map(|header| header.flags).ok(),
            Evalsha | EvalshaRo => self.known.flags(called),
            Fcall | FcallRo => self.libraries.find(called).map(|function| function.flags),
            _ => None,
        }
    }

    /// Has a script stay known until all are forgotten.
    pub(crate) fn keep(&mut self, name: &Name) {
        self.known.keep(name);
    }

    /// Keeps a script of the replication stream or the AOF. SCRIPT FLUSH does not remove it.
    pub(crate) fn keep_replicated(&mut self, name: Name, text: &[u8]) {
        self.replicated.entry(name).or_insert_with(|| text.to_vec());
    }

    /// The texts of those scripts.
    pub(crate) fn replicated(&self) -> impl Iterator<Item = &[u8]> {
        self.replicated.values().map(Vec::as_slice)
    }

    /// One of those scripts, to be called.
    pub(crate) fn replicated_callee(&mut self, name: &Name) -> Option<Callee> {
        let text = self.replicated.get(name).filter(|_| !self.known.has(name)).cloned();
        self.find(name, text.as_deref(), crate::REDIS_VERSION).ok()?;
        self.callee(name)
    }

    /// Whether a script is known.
    pub(crate) fn knows(&self, name: &[u8]) -> bool {
        self.known.has(name)
    }

    /// Forgets all scripts.
    pub(crate) fn flush(&mut self) {
        self.known = Known::default();
        // With the machine goes whatever they left there.
        self.engine = None;
    }

    /// A known script, to be called.
    pub(crate) fn callee(&self, name: &Name) -> Option<Callee> {
        let script = self.known.script(name)?;
        let name = String::from_utf8_lossy(name).into_owned();
        Some(Callee { name, script, function: false })
    }

    /// The function libraries.
    pub(crate) fn libraries(&mut self) -> &mut Libraries {
        &mut self.libraries
    }

    /// The machine for scripts or the one for functions, for whoever runs one.
    pub(crate) fn take_engine(&mut self, functions: bool) -> Option<Box<Engine>> {
        self.engine_of(functions).take()
    }

    /// Gives the machine back.
    pub(crate) fn put_back(&mut self, engine: Box<Engine>) {
        let functions = engine.is_for_functions();
        *self.engine_of(functions) = Some(engine);
    }

    fn engine_of(&mut self, functions: bool) -> &mut Option<Box<Engine>> {
        if functions { self.libraries.engine() } else { &mut self.engine }
    }

    /// Keeps the script that has paused.
    pub(crate) fn pause(&mut self, run: Box<Run>) {
        self.run = Some(run);
    }

    /// Takes the script that has paused.
    pub(crate) fn take_paused(&mut self) -> Option<Box<Run>> {
        self.run.take()
    }

    /// The script that has paused.
    pub(crate) fn paused(&self) -> Option<&Run> {
        self.run.as_deref()
    }

    /// The transaction that it is a part of goes on after it.
    pub(crate) fn keep_rest(&mut self, rest: Rest) {
        if let Some(run) = &mut self.run {
            run.rest = Some(rest);
        }
    }

    /// The script that ends gives back the error of a command, which has been counted.
    pub(crate) fn set_told(&mut self, told: bool) {
        self.told = told;
    }

    /// Whether it was so; once.
    pub(crate) fn take_told(&mut self) -> bool {
        std::mem::take(&mut self.told)
    }

    /// Keeps what the control plane says until the script has ended.
    pub(crate) fn keep_letter(&mut self, letter: ToNode) {
        self.letters.push(letter);
    }

    /// What it has said.
    pub(crate) fn take_letters(&mut self) -> Vec<ToNode> {
        std::mem::take(&mut self.letters)
    }

    /// The same, to change it.
    pub(crate) fn paused_mut(&mut self) -> Option<&mut Run> {
        self.run.as_deref_mut()
    }

    /// Has it end with an error.
    pub(crate) fn kill(&mut self) {
        let functions = self.run.as_ref().is_some_and(|run| run.callee.function);
        if let Some(engine) = self.engine_of(functions) {
            engine.kill();
        }
    }

    /// The script runs for too long, or has ended.
    pub(crate) fn set_slow(&mut self, slow: bool) {
        self.slow = slow;
    }

    /// Whether one runs that is told of.
    pub(crate) fn is_slow(&self) -> bool {
        self.slow
    }

    /// Whether the script that has paused is this client's. One that is gone may have left its
    /// connection's number to another.
    pub(crate) fn is_of(&self, conn: ConnId) -> bool {
        self.run.as_ref().is_some_and(|run| run.conn == conn && run.orphan.is_none())
    }

    /// When the script that has paused will have run for so many milliseconds; 0: never.
    pub(crate) fn deadline(&self, patience: u64) -> Option<Instant> {
        let run = self.run.as_ref().filter(|_| !self.slow && patience > 0)?;
        Some(run.began.mono + machine::Span::millis(patience))
    }

    /// What function libraries take.
    pub(crate) fn function_sizes(&self) -> FunctionSizes {
        self.libraries.sizes()
    }

    /// What scripts take.
    pub(crate) fn sizes(&self) -> ScriptSizes {
        let machine = self.engine.as_ref().map_or(0, |engine| engine.memory());
        ScriptSizes { machine, texts: self.known.bytes(), count: self.known.len() }
    }
}

fn engine<'e>(
    engine: &'e mut Option<Box<Engine>>,
    version: &str,
) -> Result<&'e mut Engine, String> {
    if engine.is_none() {
        *engine = Some(Box::new(Engine::new(version).map_err(|why| format!("ERR {why}"))?));
    }
    engine.as_deref_mut().ok_or_else(|| String::from("ERR a script runs already"))
}
