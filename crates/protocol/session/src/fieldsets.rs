//! The lists of field names that a client has declared with HIMPORT PREPARE.

use crate::Handled;
use std::collections::BTreeMap;
use wire::command::CommandId;
use wire::reply::Reply;

/// Each name with the position of its value, in the order in which Redis stores them.
type Fieldset = Vec<(Box<[u8]>, usize)>;

/// A client's fieldsets, by name.
#[derive(Default)]
pub struct Fieldsets {
    all: BTreeMap<Box<[u8]>, Fieldset>,
    bytes: usize,
}

fn size(name: &[u8], fields: &Fieldset) -> usize {
    let each = size_of::<(Box<[u8]>, Fieldset)>();
    each + name.len() + fields.iter().map(|(field, _)| each + field.len()).sum::<usize>()
}

impl Fieldsets {
    /// Runs PREPARE, DISCARD or DISCARDALL.
    pub fn run(&mut self, id: CommandId, args: &[&[u8]], reply: &mut Reply<'_>) -> Handled {
        match id {
            CommandId::HimportPrepare => self.prepare(args[2], &args[3..], reply),
            CommandId::HimportDiscard => reply.integer(self.discard(args[2]).into()),
            CommandId::HimportDiscardall => reply.integer(std::mem::take(self).all.len() as i64),
            _ => return Handled::No,
        }
        Handled::Yes
    }

    fn prepare(&mut self, name: &[u8], fields: &[&[u8]], reply: &mut Reply<'_>) {
        let mut fields: Fieldset = fields.iter().map(|field| Box::from(*field)).zip(0..).collect();
        fields.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
        if fields.windows(2).any(|two| two[0].0 == two[1].0) {
            return reply.error("ERR duplicate field name in fieldset");
        }
        self.discard(name);
        self.bytes += size(name, &fields);
        self.all.insert(name.into(), fields);
        reply.ok();
    }

    fn discard(&mut self, name: &[u8]) -> bool {
        self.all.remove(name).inspect(|fields| self.bytes -= size(name, fields)).is_some()
    }

    /// The fields of a fieldset, each followed by its value.
    ///
    /// # Errors
    /// The reply to HIMPORT SET.
    pub fn pairs<'a>(
        &'a self,
        name: &[u8],
        values: &[&'a [u8]],
    ) -> Result<Vec<&'a [u8]>, &'static str> {
        let fields = self.all.get(name).ok_or("ERR no such fieldset")?;
        if fields.len() != values.len() {
            return Err("ERR value count does not match fieldset field count");
        }
        Ok(fields.iter().flat_map(|(field, index)| [&field[..], values[*index]]).collect())
    }

    /// The approximate memory in bytes.
    pub fn footprint(&self) -> usize {
        self.bytes
    }
}
