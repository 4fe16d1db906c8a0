//! Where scripts meet the Luau machine below mlua: the only `unsafe` code of this crate.
//!
//! mlua makes and fills the machine. What every script does, to call commands, to take keys and
//! arguments in and to give a value back, goes the short way here: an `EVALSHA` is as quick as
//! these are. The rules:
//!
//! - The machine raises errors as C++ exceptions. They may pass our frames, which the linker's
//!   tables unwind like a panic; so whatever is raised here is raised from `extern "C-unwind"`
//!   functions, and everything else runs within [`mlua::Lua::exec_raw`], which catches it.
//! - A value on a stack keeps its bytes in place. They are borrowed no longer than it stands there.
#![allow(unsafe_code)]

mod answer;
mod build;
mod call;
mod number;
mod pace;
mod positions;
mod result;
mod run;
mod shared;
mod stack;

pub(crate) use build::{Builder, Plan};
pub(crate) use call::commands;
pub(crate) use number::write;
pub(crate) use positions::clamp_positions;
pub(crate) use run::{Ending, Given, Runner, hold, let_go};
pub(crate) use shared::Shared;
pub(crate) use stack::{Item, Stack};

/// How far a script has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It has ended, and its reply is written.
    Done,
    /// It has ended by an error of a command, or gives it back: that was told when it happened.
    Failed,
    /// It has taken its share, and goes on when it is told to.
    Paused,
}
