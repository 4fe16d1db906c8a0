//! The lists of field names that a client has declared with HIMPORT PREPARE.

use crate::Handled;
use std::collections::BTreeMap;
use wire::command::CommandId;
use wire::proxied::INLINE_FIELDSET;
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

/// The pairs of an [`INLINE_FIELDSET`], unless it is malformed.
fn inline_pairs<'a>(words: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let (fields, values) = words.split_at(words.len() / 2);
    let mut pairs: Vec<[&[u8]; 2]> =
        fields.iter().zip(values).map(|(field, value)| [*field, *value]).collect();
    pairs.sort_unstable_by_key(|[field, _]| (field.len(), *field));
    let is_repeated = pairs.windows(2).any(|two| two[0][0] == two[1][0]);
    (fields.len() == values.len() && !pairs.is_empty() && !is_repeated).then(|| pairs.concat())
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
        let Some(fields) = self.all.get(name) else {
            return inline_pairs(values)
                .filter(|_| name == INLINE_FIELDSET)
                .ok_or("ERR no such fieldset");
        };
        if fields.len() != values.len() {
            return Err("ERR value count does not match fieldset field count");
        }
        Ok(fields.iter().flat_map(|(field, index)| [&field[..], values[*index]]).collect())
    }

    /// The names of a fieldset's fields, in the order of their values.
    pub fn fields(&self, name: &[u8]) -> Option<Vec<&[u8]>> {
        let mut fields: Vec<_> = self.all.get(name)?.iter().collect();
        fields.sort_unstable_by_key(|(_, index)| *index);
        Some(fields.into_iter().map(|(field, _)| &field[..]).collect())
    }

    /// The approximate memory in bytes.
    pub fn footprint(&self) -> usize {
        self.bytes
    }
}
