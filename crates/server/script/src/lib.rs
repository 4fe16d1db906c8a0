//! Lua scripting: the Luau VM, Redis's Lua libraries, and conversion between Lua values and
//! replies. Commands are executed by the [`Host`].
//!
//! A script runs until it finishes or uses up its time slice ([`Outcome::Paused`]), after which the
//! host can resume it. All scripts of an [`Engine`] share one VM, so only one runs at a time.

mod engine;
mod functions;
pub mod fuzz;
mod host;
mod library;
mod raw;
mod shebang;
mod source;
mod translate;

pub use engine::{Call, Engine, Script, digest};
pub use functions::{Function, LibraryHeader, library_header};
pub use host::{Host, Pace, Propagation};
pub use raw::Outcome;
pub use shebang::{Flags, Header, header};
