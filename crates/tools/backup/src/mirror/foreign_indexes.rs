//! Copies the search indexes of a Redis or Valkey source, whose snapshots have them only in a
//! format of the module.

use crate::follow::note;
use crate::primaries::{Primary, Seed};
use crate::{Error, Result};
use store::indexes::foreign_index_command;
use transfer::peer::Peer;
use transfer::target::{Product, Target};
use wire::command::search::DEFINITIONS_SLOT;
use wire::value::Value;

/// An index that cannot be copied does not stop the mirror, whose keys are complete anyway.
pub(super) fn copy(source: &Seed, target: &mut Target) -> Result<()> {
    let primaries = source.primaries()?;
    let owner = primaries.all.iter().find(|primary| primary.slots.contains(DEFINITIONS_SLOT));
    let is_foreign = |primary: &&Primary| Product::of(&primary.reading.info) != Product::Holdfast;
    let Some(owner) = owner.filter(is_foreign) else { return Ok(()) };
    let mut server = Peer::open(&owner.endpoint, &source.access.servers).map_err(Error::Server)?;
    if !server.query_text(&["INFO", "modules"]).map_err(Error::Server)?.contains("name=search,") {
        return Ok(());
    }
    let names = server.call(&["FT._LIST"]).map_err(Error::Server)?;
    if let Value::Error(why) = &names {
        note(format_args!("Cannot list the source's search indexes: {}.", why.escape_ascii()));
    }
    for name in names.items().iter().filter_map(Value::as_bytes) {
        let command = match server.call(&[b"FT.INFO", name]).map_err(Error::Server)? {
            Value::Error(why) => Err(why.escape_ascii().to_string()),
            info => foreign_index_command(name, &info),
        };
        let shown = name.escape_ascii();
        match command.map(|command| target.call(b"", &command)) {
            Ok(Err(why)) => return Err(Error::Server(why)),
            Ok(Ok(Value::Error(why))) => {
                note(format_args!(
                    "The target rejects the index '{shown}': {}.",
                    why.escape_ascii()
                ));
            }
            Ok(Ok(_)) => note(format_args!("Copied the search index '{shown}'.")),
            Err(why) => note(format_args!("Cannot copy the search index '{shown}': {why}.")),
        }
    }
    Ok(())
}
