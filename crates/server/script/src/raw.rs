//! Direct use of the Luau C API, below mlua. This is the crate's only `unsafe` code.
//!
//! mlua creates and populates the VM. The hot paths of `EVALSHA` bypass it: calling commands,
//! passing keys and arguments, and returning a value. The rules are:
//!
//! - The VM raises errors as C++ exceptions, which unwind Rust frames like a panic. Errors are
//!   therefore raised only from `extern "C-unwind"` functions, and everything else runs within
//!   [`mlua::Lua::exec_raw`], which catches them.
//! - The bytes of a value do not move while it is on a Lua stack, and are not borrowed for longer.
#![allow(unsafe_code)]

mod budget;
mod build;
mod call;
mod from_reply;
mod number;
mod positions;
mod run;
mod shared;
mod stack;
mod to_reply;

pub(crate) use build::{Builder, Plan};
pub(crate) use call::commands;
pub(crate) use number::write;
pub(crate) use positions::clamp_positions;
pub(crate) use run::{ResultWriter, Runner, ScriptArgs, registry_ref, registry_unref};
pub(crate) use shared::Shared;
pub(crate) use stack::{Item, Stack};

/// The result of starting or resuming a script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It has finished, and its reply is written.
    Done,
    /// It has raised or returned a command's error, which is already counted in the error
    /// statistics.
    Failed,
    /// It has used up its time slice and can be resumed.
    Paused,
}

// SAFETY: every `Rc`, VM handle and raw pointer in an engine refers to memory that only this engine
// reaches, and no public item returns one, so they all move together. Luau and mlua keep nothing
// per thread between calls, and a paused script is a coroutine on the VM's heap.
unsafe impl Send for crate::Engine {}
