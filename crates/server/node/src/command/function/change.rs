//! The subcommands of FUNCTION that change libraries.

use crate::scripting::{Libraries, RestorePolicy};
use crate::shared_libraries::SharedLibraries;
use deployment::LibraryScope;
use machine::Out;
use store::functions::{self, Functions};
use store::rdb::payload;
use wire::command::CommandId;

/// A command whose syntax is valid. Errors are Redis's texts, without `ERR`.
pub(super) enum LibraryChange<'a> {
    Load { name: String, text: &'a [u8], policy: RestorePolicy },
    Restore { texts: Vec<Vec<u8>>, policy: RestorePolicy },
    Delete { name: &'a [u8] },
    Flush,
}

impl<'a> LibraryChange<'a> {
    /// Parses the words after the subcommand.
    pub(super) fn parse(id: CommandId, words: &[&'a [u8]]) -> Result<Self, String> {
        match (id, words) {
            (CommandId::FunctionLoad, [options @ .., text]) => {
                let policy = load_policy(options)?;
                Ok(LibraryChange::Load { name: script::library_header(text)?.name, text, policy })
            }
            (CommandId::FunctionRestore, [payload, options @ ..]) => {
                let policy = restore_policy(options)?;
                Ok(LibraryChange::Restore { texts: payload::functions(payload)?, policy })
            }
            (CommandId::FunctionDelete, [name]) => Ok(LibraryChange::Delete { name }),
            _ => flushes(words).map(|()| LibraryChange::Flush),
        }
    }

    /// Makes the change, or changes nothing.
    pub(super) fn apply(
        &self,
        libraries: &mut Libraries,
        own: &mut Functions,
        out: &mut Out,
    ) -> Result<(), String> {
        match self {
            LibraryChange::Load { text, policy, .. } => {
                libraries.load(text, *policy, own, out).map(drop)
            }
            LibraryChange::Restore { texts, policy } => {
                let texts = Vec::from_iter(texts.iter().map(Vec::as_slice));
                libraries.restore(&texts, *policy, own, out)
            }
            LibraryChange::Delete { name } if libraries.delete(name, own) => Ok(()),
            LibraryChange::Delete { .. } => Err("Library not found".into()),
            LibraryChange::Flush => {
                own.clear();
                Ok(())
            }
        }
    }

    /// Whether the command would fail only because another shard has sent the same change.
    pub(super) fn repeats_delivery(&self, shared: &SharedLibraries, own: &Functions) -> bool {
        let is_delivered =
            |text: &[u8]| shared.has_delivered(&functions::name(text), Some(text), own);
        match self {
            LibraryChange::Load { text, policy: RestorePolicy::Append, .. } => is_delivered(text),
            LibraryChange::Restore { texts, policy: RestorePolicy::Append } => {
                !texts.is_empty() && texts.iter().all(|text| is_delivered(text))
            }
            LibraryChange::Delete { name } => shared.has_delivered(name, None, own),
            _ => false,
        }
    }

    /// The libraries that it sets or deletes.
    pub(super) fn scope(&self) -> LibraryScope {
        match self {
            LibraryChange::Flush | LibraryChange::Restore { policy: RestorePolicy::Flush, .. } => {
                LibraryScope::All
            }
            LibraryChange::Restore { texts, .. } => {
                LibraryScope::Named(texts.iter().map(|text| functions::name(text)).collect())
            }
            LibraryChange::Load { name, .. } => LibraryScope::Named([name.clone().into()].into()),
            LibraryChange::Delete { name } => LibraryScope::Named([name.to_vec()].into()),
        }
    }
}

fn load_policy(words: &[&[u8]]) -> Result<RestorePolicy, String> {
    match words.iter().find(|word| !word.eq_ignore_ascii_case(b"replace")) {
        Some(word) => Err(format!("Unknown option given: {}", String::from_utf8_lossy(word))),
        None if words.is_empty() => Ok(RestorePolicy::Append),
        None => Ok(RestorePolicy::Replace),
    }
}

fn restore_policy(words: &[&[u8]]) -> Result<RestorePolicy, String> {
    let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    match words {
        [] => Ok(RestorePolicy::Append),
        [word] if is(word, "append") => Ok(RestorePolicy::Append),
        [word] if is(word, "replace") => Ok(RestorePolicy::Replace),
        [word] if is(word, "flush") => Ok(RestorePolicy::Flush),
        [_] => {
            Err("Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
                .into())
        }
        _ => Err(misused("restore")),
    }
}

/// Validates the arguments of FUNCTION FLUSH. Libraries are few, so ASYNC is also synchronous.
fn flushes(words: &[&[u8]]) -> Result<(), String> {
    match words {
        [] => Ok(()),
        [how] if how.eq_ignore_ascii_case(b"sync") || how.eq_ignore_ascii_case(b"async") => Ok(()),
        [_] => Err("FUNCTION FLUSH only supports SYNC|ASYNC option".into()),
        _ => Err(misused("flush")),
    }
}

fn misused(name: &str) -> String {
    format!("unknown subcommand or wrong number of arguments for '{name}'. Try FUNCTION HELP.")
}
