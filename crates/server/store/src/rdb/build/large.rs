//! Builds a large set, hash or sorted set.
//!
//! Building from all elements at once takes half the time of inserting them one by one, because no
//! leaf has to grow or split. So the first elements are gathered, up to limits that keep the copy
//! small and that one step short.

use super::CollectionError;
use crate::map::{Item, Map};
use crate::table::Hasher;
use crate::zset::Zset;

const MAX_GATHERED_ELEMENTS: usize = 1 << 16;
const MAX_GATHERED_BYTES: usize = 4 << 20;

/// A collection whose elements are keys with values. A member of a set has an empty value.
pub(in crate::rdb) trait Collection: Sized {
    fn of(elements: &Gathered, hasher: Hasher) -> Result<Self, CollectionError>;
    fn put_new(&mut self, key: &[u8], value: &[u8], hasher: Hasher) -> Result<(), CollectionError>;
    fn footprint(&self) -> usize;
}

#[derive(Debug)]
pub(in crate::rdb) enum LargeBuilder<C> {
    Gathering(Gathered),
    Inserting(C),
}

impl<C> Default for LargeBuilder<C> {
    fn default() -> Self {
        LargeBuilder::Gathering(Gathered::default())
    }
}

impl<C: Collection> LargeBuilder<C> {
    /// A duplicate may be reported only by a later call.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        value: &[u8],
        hasher: Hasher,
    ) -> Result<(), CollectionError> {
        match self {
            LargeBuilder::Inserting(collection) => collection.put_new(key, value, hasher),
            LargeBuilder::Gathering(gathered) if gathered.has_room(key.len() + value.len()) => {
                gathered.push(key, value);
                Ok(())
            }
            LargeBuilder::Gathering(gathered) => {
                *self = LargeBuilder::Inserting(C::of(gathered, hasher)?);
                self.add(key, value, hasher)
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, LargeBuilder::Gathering(gathered) if gathered.bounds.is_empty())
    }

    pub(super) fn finish(self, hasher: Hasher) -> Result<C, CollectionError> {
        match self {
            LargeBuilder::Gathering(gathered) => C::of(&gathered, hasher),
            LargeBuilder::Inserting(collection) => Ok(collection),
        }
    }

    pub(super) fn held(&self) -> usize {
        match self {
            LargeBuilder::Gathering(Gathered { bytes, bounds }) => {
                bytes.capacity() + bounds.capacity() * size_of::<[u32; 3]>()
            }
            LargeBuilder::Inserting(collection) => collection.footprint(),
        }
    }
}

#[derive(Debug, Default)]
pub(in crate::rdb) struct Gathered {
    bytes: Vec<u8>,
    /// Where each key begins, where its value begins, and where that ends.
    bounds: Vec<[u32; 3]>,
}

impl Gathered {
    fn has_room(&self, len: usize) -> bool {
        self.bounds.len() < MAX_GATHERED_ELEMENTS && self.bytes.len() + len <= MAX_GATHERED_BYTES
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.bounds.push([start, start + key.len(), self.bytes.len()].map(|at| at as u32));
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.bounds.iter().map(|bounds| {
            let [start, middle, end] = bounds.map(|at| at as usize);
            (&self.bytes[start..middle], &self.bytes[middle..end])
        })
    }
}

impl Collection for Map {
    fn of(elements: &Gathered, hasher: Hasher) -> Result<Self, CollectionError> {
        let item =
            |(key, value)| (hasher.hash(key), Item { key, value, shared: None, expires: None });
        if let Some(map) = Map::build(elements.iter().map(item)) {
            return Ok(map);
        }
        // Two keys have the same position, and only inserting them shows whether they are equal.
        let mut map = Map::default();
        elements.iter().try_for_each(|(key, value)| map.put_new(key, value, hasher))?;
        Ok(map)
    }

    fn put_new(&mut self, key: &[u8], value: &[u8], hasher: Hasher) -> Result<(), CollectionError> {
        let is_new = self.put(hasher, (hasher.hash(key), key), value, None);
        is_new.ok_or(CollectionError::Duplicate)
    }

    fn footprint(&self) -> usize {
        Map::footprint(self)
    }
}

/// The value of a member is its score, as `f64::to_le_bytes` writes it.
impl Collection for Zset {
    fn of(elements: &Gathered, hasher: Hasher) -> Result<Self, CollectionError> {
        let zset = Zset::collect(elements.iter().map(|(key, value)| (key, score(value))), hasher);
        (zset.len() == elements.bounds.len()).then_some(zset).ok_or(CollectionError::Duplicate)
    }

    fn put_new(&mut self, key: &[u8], value: &[u8], _: Hasher) -> Result<(), CollectionError> {
        self.put(key, score(value)).ok_or(CollectionError::Duplicate)
    }

    fn footprint(&self) -> usize {
        Zset::footprint(self)
    }
}

fn score(value: &[u8]) -> f64 {
    f64::from_le_bytes(value.try_into().expect("the value of a member is its score"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a collection of the members below `count`, followed by `last`.
    fn build<C: Collection>(count: usize, last: usize) -> Result<C, CollectionError> {
        let (mut builder, hasher) = (LargeBuilder::<C>::default(), Hasher::new([7; 16]));
        for number in (0..count).chain([last]) {
            builder.add(number.to_string().as_bytes(), &(number as f64).to_le_bytes(), hasher)?;
        }
        builder.finish(hasher)
    }

    #[test]
    fn every_element_is_kept_and_every_duplicate_is_found_on_both_sides_of_the_limit() {
        for count in [100, MAX_GATHERED_ELEMENTS - 1, MAX_GATHERED_ELEMENTS] {
            assert_eq!(build::<Map>(count, count).unwrap().len(), count + 1);
            let zset = build::<Zset>(count, count).unwrap();
            assert_eq!((zset.len(), zset.rank(b"42")), (count + 1, Some((42, 42.0))));
            assert_eq!(build::<Map>(count, 42).err(), Some(CollectionError::Duplicate));
            assert_eq!(build::<Zset>(count, 42).err(), Some(CollectionError::Duplicate));
        }
    }
}
