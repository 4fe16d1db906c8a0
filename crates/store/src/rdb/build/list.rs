//! Builds lists from RDB data.

use super::{Fault, Packed};
use crate::list::{Limit, List, Part, Side, Text};
use crate::pack::Pack;
use crate::rdb::reader::{Loaded, Settings};
use crate::value::{Kind, Large, Packing};

/// A list under construction. It is converted to a pack at the end if small.
#[derive(Debug, Default)]
pub(in crate::rdb) struct Lists(List);

/// Nodes up to this size are kept as they are; slightly above Redis's maximum.
const PART: usize = 80 * 1024;

impl Lists {
    pub(super) fn add(&mut self, text: &[u8], settings: &Settings) {
        let limit = Limit::new(settings.thresholds.list_size);
        self.0.push(Side::Right, Text::new(text), limit);
    }

    /// Adds all elements of a packed form.
    pub(super) fn take(&mut self, packed: Packed<'_>, settings: &Settings) -> Result<(), Fault> {
        match packed.to_pack(u64::MAX, PART) {
            Some(bytes) => {
                self.0.push_part(Part::Pack(bytes.into()));
                Ok(())
            }
            None => packed.each(|element| {
                element.with(|text| self.add(text, settings));
                Ok(())
            }),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Loaded {
        let limit = Limit::new(settings.thresholds.list_size);
        let mut parts = self.0.parts();
        match (parts.next(), parts.next()) {
            (None, _) => Loaded::Empty(Kind::List),
            (Some(Part::Pack(bytes)), None) if limit.stays_packed(Pack::new(bytes), &[]) => {
                Loaded::Packed(Packing::List, bytes.to_vec())
            }
            _ => Loaded::Large(Large::List(self.0)),
        }
    }

    pub(super) fn held(&self) -> usize {
        self.0.footprint()
    }
}
