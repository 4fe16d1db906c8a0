//! Sets, encoded as an intset, a pack or a map without values.

use crate::intset::{self, Intset};
use crate::map::Map;
use crate::pack::{self, Element, Pack, PackMut, size_of_entry};
use crate::table::{Edit, Hasher};
use crate::thresholds::Thresholds;
use crate::value::{Kind, Large, NewEntryValue, PACKED_MAX, Packing, View};
use wire::number;

/// A read-only view of a set.
#[derive(Clone, Copy, Debug)]
pub enum SetRef<'a> {
    /// Integers, in order.
    Integers(Intset<'a>),
    /// Members in insertion order.
    Packed(Pack<'a>),
    /// A map without values.
    Map(&'a Map),
}

impl<'a> SetRef<'a> {
    /// Returns the value as a set, or `None` for another type.
    #[inline]
    pub fn of(view: View<'a>) -> Option<Self> {
        match view {
            View::Packed(Packing::Integers, bytes) => Some(SetRef::Integers(Intset::new(bytes))),
            View::Packed(Packing::Set, bytes) => Some(SetRef::Packed(Pack::new(bytes))),
            View::Large(Large::Set(map)) => Some(SetRef::Map(map)),
            _ => None,
        }
    }

    /// How many members it has.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            SetRef::Integers(set) => set.len(),
            SetRef::Packed(pack) => pack.len(),
            SetRef::Map(map) => map.len(),
        }
    }

    /// Bytes of memory it accounts for.
    pub fn footprint(self) -> usize {
        match self {
            SetRef::Integers(set) => set.len() * size_of::<i64>(),
            SetRef::Packed(pack) => pack.bytes().len(),
            SetRef::Map(map) => map.footprint(),
        }
    }

    /// Whether the set is empty. A stored set never is.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether it has a member.
    #[inline]
    pub fn contains(self, hasher: Hasher, member: &[u8]) -> bool {
        match self {
            SetRef::Integers(set) => number::parse_i64(member).is_some_and(|n| set.contains(n)),
            SetRef::Packed(pack) => pack.find(member, 0).is_some(),
            SetRef::Map(map) => map.get(hasher.hash(member), member).is_some(),
        }
    }

    /// All members.
    pub fn each(self, mut each: impl FnMut(Element<'a>)) {
        match self {
            SetRef::Integers(set) => set.iter().for_each(|n| each(Element::Int(n))),
            SetRef::Packed(pack) => pack.iter().for_each(each),
            SetRef::Map(map) => map.each(|item| each(Element::Bytes(item.key))),
        }
    }

    /// All members, as a list.
    pub fn members(self) -> Vec<Element<'a>> {
        let mut members = Vec::with_capacity(self.len());
        self.each(|member| members.push(member));
        members
    }

    /// Returns a random member. May call `random` several times.
    pub fn random(self, mut random: impl FnMut() -> u64) -> Option<Element<'a>> {
        let len = self.len() as u64;
        let mut index = || ((u128::from(random()) * u128::from(len)) >> 64) as usize;
        match self {
            SetRef::Integers(set) => set.get(index()).map(Element::Int),
            SetRef::Packed(pack) => pack.nth(index() as i64).map(|at| pack.get(at)),
            SetRef::Map(map) => map.random(random).map(|item| Element::Bytes(item.key)),
        }
    }
}

/// Whether the key holds a set, or nothing.
pub fn is_set_or_none(edit: &Edit<'_, '_>) -> bool {
    edit.entry().is_none_or(|entry| entry.view().kind() == Kind::Set)
}

/// Adds a member and returns whether it is new. Creates a missing key with an encoding for
/// `expected` members; leaves a key of another type unchanged.
pub fn add(
    edit: &mut Edit<'_, '_>,
    (hasher, thresholds): (Hasher, &Thresholds),
    member: &[u8],
    expected: usize,
) -> bool {
    let is_long = member.len() as u64 > thresholds.set_value;
    match edit.entry().map(|entry| entry.view()) {
        None => {
            create(edit, thresholds, member, expected);
            add(edit, (hasher, thresholds), member, expected)
        }
        Some(View::Packed(Packing::Integers, bytes)) => {
            let set = Intset::new(bytes);
            let len = set.len() as u64;
            let Some(n) = number::parse_i64(member) else {
                let longest = [set.get(0), set.get(set.len().wrapping_sub(1))];
                let longest = longest.into_iter().flatten().map(|n| Element::Int(n).len()).max();
                let fits = longest.unwrap_or(0) as u64 <= thresholds.set_value;
                let small = fits && len < thresholds.set_entries;
                match small.then(|| repacked(set)).filter(|members| members.len() <= PACKED_MAX) {
                    Some(members) => {
                        edit.put_keeping_expiry(NewEntryValue::Packed(Packing::Set, &members));
                    }
                    None => unpack(edit, hasher),
                }
                return add(edit, (hasher, thresholds), member, expected);
            };
            if set.contains(n) {
                return false;
            }
            if len >= thresholds.intset_entries || bytes.len() + 8 * (set.len() + 1) > PACKED_MAX {
                unpack(edit, hasher);
                return add(edit, (hasher, thresholds), member, expected);
            }
            intset::insert(edit, n)
        }
        Some(View::Packed(Packing::Set, bytes)) => {
            let pack = Pack::new(bytes);
            if pack.find(member, 0).is_some() {
                return false;
            }
            let full = pack.len() as u64 >= thresholds.set_entries;
            let size = bytes.len() + size_of_entry(member);
            if full || !pack::can_hold(is_long || pack.is_oversized(), pack.len() + 1, size) {
                unpack(edit, hasher);
                return add(edit, (hasher, thresholds), member, expected);
            }
            PackMut::new(edit).mark_if(is_long).push_back(member);
            true
        }
        // A no-op must not trigger WATCH or copy-on-write.
        Some(View::Large(Large::Set(map))) if map.get(hasher.hash(member), member).is_some() => {
            false
        }
        Some(_) => {
            let new = edit.change_large(|large| match large {
                Large::Set(map) => map.put(hasher, (hasher.hash(member), member), b"", None),
                _ => false,
            });
            new.unwrap_or(false)
        }
    }
}

/// Creates a missing key as an intset and returns its size. Returns `None` and does nothing unless
/// the members fit one.
pub fn create_integers(
    edit: &mut Edit<'_, '_>,
    thresholds: &Thresholds,
    members: &[&[u8]],
) -> Option<usize> {
    let most = thresholds.intset_entries.min(PACKED_MAX as u64 / 16) as usize;
    if !(pack::BUILD_FROM..=most).contains(&members.len()) || edit.entry().is_some() {
        return None;
    }
    let mut values: Vec<i64> =
        members.iter().map(|member| number::parse_i64(member)).collect::<Option<_>>()?;
    values.sort_unstable();
    values.dedup();
    edit.put(NewEntryValue::Packed(Packing::Integers, &intset::from_sorted(&values)), None);
    Some(values.len())
}

/// Stores an empty set in the form that suits its first member and how many are expected. The
/// member must be added at once.
fn create(edit: &mut Edit<'_, '_>, thresholds: &Thresholds, member: &[u8], expected: usize) {
    let expected = expected as u64;
    let mut bytes = Vec::new();
    let new = if expected <= thresholds.intset_entries && number::parse_i64(member).is_some() {
        NewEntryValue::Packed(Packing::Integers, &intset::EMPTY)
    } else if expected <= thresholds.set_entries {
        PackMut::new(&mut bytes).clear();
        NewEntryValue::Packed(Packing::Set, &bytes)
    } else {
        NewEntryValue::Large(Large::Set(Map::default()))
    };
    edit.put(new, None);
}

fn repacked(set: Intset<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut pack = PackMut::new(&mut bytes);
    for n in set.iter() {
        pack.push_back(itoa::Buffer::new().format(n).as_bytes());
    }
    bytes
}

/// Puts a packed set's members into a map.
fn unpack(edit: &mut Edit<'_, '_>, hasher: Hasher) {
    let Some(set) = edit.entry().and_then(|entry| SetRef::of(entry.view())) else { return };
    let map = unpacked(set, hasher);
    edit.put_keeping_expiry(NewEntryValue::Large(Large::Set(map)));
}

/// Converts a set to a map.
pub fn unpacked(set: SetRef<'_>, hasher: Hasher) -> Map {
    let mut map = Map::default();
    set.each(|member| {
        member.with(|member| map.put(hasher, (hasher.hash(member), member), b"", None));
    });
    map
}

/// Removes a member and returns whether it existed. Deletes the key with its last member.
pub fn remove(edit: &mut Edit<'_, '_>, hasher: Hasher, member: &[u8]) -> bool {
    let Some(set) = edit.entry().and_then(|entry| SetRef::of(entry.view())) else { return false };
    let left = set.len() - 1;
    match set {
        // Avoid copy-on-write for a missing member.
        _ if !set.contains(hasher, member) => return false,
        _ if left == 0 => {
            edit.remove();
        }
        SetRef::Integers(_) => {
            if let Some(n) = number::parse_i64(member) {
                intset::remove(edit, n);
            }
        }
        SetRef::Packed(pack) => {
            if let Some(at) = pack.find(member, 0) {
                PackMut::new(edit).remove(at, 1);
            }
        }
        SetRef::Map(_) => {
            edit.change_large(|large| match large {
                Large::Set(map) => map.remove(hasher, hasher.hash(member), member),
                _ => false,
            });
        }
    }
    true
}
