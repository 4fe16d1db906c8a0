//! Builds sorted sets from RDB data.

use super::large::LargeBuilder;
use super::{CollectionError, Packed, are_different, finish_pack};
use crate::pack::{Element, Pack};
use crate::rdb::reader::{Loaded, Settings};
use crate::table::Hasher;
use crate::value::{Kind, Large, NewEntryValue, PACKED_MAX, Packing};
use crate::zset::{self, Limits, Zset};
use wire::number::parse_f64;

/// A sorted set under construction. Members may arrive in any order.
#[derive(Debug)]
pub(in crate::rdb) enum ZsetBuilder {
    Small {
        elements: Vec<(Vec<u8>, f64)>,
        /// Bytes of all members.
        bytes: usize,
    },
    /// Taken over as it was.
    Packed(Vec<u8>),
    Large(LargeBuilder<Zset>),
}

/// What an element takes besides its member.
const AROUND: usize = size_of::<(Vec<u8>, f64)>();

impl ZsetBuilder {
    pub(super) fn new(announced: u64, settings: &Settings) -> Self {
        if announced > settings.thresholds.zset_entries {
            ZsetBuilder::Large(LargeBuilder::default())
        } else {
            ZsetBuilder::Small { elements: Vec::new(), bytes: 0 }
        }
    }

    pub(super) fn add(
        &mut self,
        member: &[u8],
        score: f64,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        if let ZsetBuilder::Small { elements, bytes } = self {
            let few = (elements.len() as u64) < settings.thresholds.zset_entries;
            if few && *bytes + member.len() <= PACKED_MAX {
                *bytes += member.len();
                elements.push((member.to_vec(), score));
                return Ok(());
            }
        }
        self.large(settings.hasher)?.add(member, &score.to_le_bytes(), settings.hasher)
    }

    pub(super) fn take(
        &mut self,
        packed: Packed<'_>,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        let most = settings.thresholds.zset_entries.saturating_mul(2);
        let small = packed.to_pack(most, PACKED_MAX);
        let (mut last, mut in_order) = (None, true);
        packed.pairs(|member, score| {
            let new = (score.with(parse_f64).ok_or(CollectionError::Score)?, member);
            in_order &= last.is_none_or(|last| is_before(last, new));
            last = Some(new);
            Ok(())
        })?;
        if let Some(bytes) = small {
            *self = if in_order { ZsetBuilder::Packed(bytes) } else { ZsetBuilder::sorted(&bytes) };
            return Ok(());
        }
        let zset = self.large(settings.hasher)?;
        packed.pairs(|member, score| {
            let score = score.with(parse_f64).ok_or(CollectionError::Score)?;
            member.with(|member| zset.add(member, &score.to_le_bytes(), settings.hasher))
        })
    }

    /// What a pack holds, to be put into order.
    fn sorted(bytes: &[u8]) -> Self {
        let mut elements = Vec::new();
        let _ = Packed::of(Pack::new(bytes)).pairs(|member, score| {
            elements.push((member.to_vec(), score.with(parse_f64).unwrap_or_default()));
            Ok(())
        });
        ZsetBuilder::Small { elements, bytes: bytes.len() }
    }

    /// Returns the large encoding, converting first if needed.
    fn large(&mut self, hasher: Hasher) -> Result<&mut LargeBuilder<Zset>, CollectionError> {
        if let ZsetBuilder::Small { elements, .. } = self {
            let mut zset = LargeBuilder::default();
            for (member, score) in elements {
                zset.add(member, &score.to_le_bytes(), hasher)?;
            }
            *self = ZsetBuilder::Large(zset);
        }
        match self {
            ZsetBuilder::Large(zset) => Ok(zset),
            _ => Err(CollectionError::Encoding),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Result<Loaded, CollectionError> {
        let elements = match self {
            ZsetBuilder::Packed(bytes) => {
                return finish_pack(Packing::Zset, bytes, settings.hasher);
            }
            ZsetBuilder::Large(zset) if zset.is_empty() => return Ok(Loaded::Empty(Kind::Zset)),
            ZsetBuilder::Large(zset) => {
                return Ok(Loaded::Large(Large::Zset(Box::new(zset.finish(settings.hasher)?))));
            }
            ZsetBuilder::Small { elements, .. } if elements.is_empty() => {
                return Ok(Loaded::Empty(Kind::Zset));
            }
            ZsetBuilder::Small { elements, .. } => {
                let members = elements.iter().map(|(member, _)| Element::Bytes(member));
                if !are_different(members, settings.hasher) {
                    return Err(CollectionError::Duplicate);
                }
                elements
            }
        };
        let limits = Limits { entries: usize::MAX, ..Limits::from(&settings.thresholds) };
        let mut loaded = Loaded::Empty(Kind::Zset);
        zset::new(elements, limits, settings.hasher, |new| {
            loaded = match new {
                NewEntryValue::Packed(packing, bytes) => Loaded::Packed(packing, bytes.to_vec()),
                NewEntryValue::Large(large) => Loaded::Large(large),
                _ => Loaded::Empty(Kind::Zset),
            };
        });
        Ok(loaded)
    }

    pub(super) fn held(&self) -> usize {
        match self {
            ZsetBuilder::Small { elements, bytes } => elements.capacity() * AROUND + bytes,
            ZsetBuilder::Packed(bytes) => bytes.capacity(),
            ZsetBuilder::Large(zset) => zset.held(),
        }
    }
}

/// Whether an element comes ahead of another.
pub(in crate::rdb) fn is_before(one: (f64, Element<'_>), other: (f64, Element<'_>)) -> bool {
    one.0 < other.0 || (one.0 == other.0 && one.1.with(|text| other.1.with(|other| text < other)))
}
