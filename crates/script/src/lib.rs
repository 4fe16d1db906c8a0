//! Scripts: the Luau machine, what Redis gives scripts beside the language, and how values become
//! replies. It knows no command: what a script wants done, its [`Host`] does.
//!
//! A script runs until it ends, or until it has taken its share ([`Outcome::Paused`]); then the
//! host goes on with it when it likes. All scripts of an [`Engine`] share one machine, so one runs
//! at a time.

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
pub use functions::{Function, Title, title};
pub use host::{Host, Passed};
pub use raw::Outcome;
pub use shebang::{Flags, Header, header};
