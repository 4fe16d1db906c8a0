//! Changes values in place. `copied` grows by the bytes that are copied because of a clone.

use std::mem;
use std::ops::Range;

use smallvec::SmallVec;
use triomphe::{Arc, ThinArc};

use super::array::Array;
use super::object::Object;
use super::{UNPACKED_OVERHEAD, Value, packed};
use crate::node::{Kind, Stored};
use crate::text;

/// A change to a value. It is called once.
type Edit<'e> = &'e mut dyn FnMut(&mut Value, &mut usize);

impl Value {
    /// Calls `edit` on the descendant that the child positions in `location` lead to.
    pub(crate) fn update(&mut self, location: &[u32], copied: &mut usize, edit: Edit<'_>) {
        match (&*self, location.split_first()) {
            (_, None) => edit(self, copied),
            (Value::Array(_), Some((&position, rest))) => {
                self.array_mut(copied).update(position as usize, copied, |child, copied| {
                    child.update(rest, copied, edit);
                });
            }
            (Value::Object(_), Some((&position, rest))) => {
                self.object_mut(copied).update(position as usize, copied, |child, copied| {
                    child.update(rest, copied, edit);
                });
            }
            _ => self.update_packed(location, copied, edit),
        }
        self.pack_if_small();
    }

    fn update_packed(&mut self, location: &[u32], copied: &mut usize, edit: Edit<'_>) {
        let bytes = self.node().packed().expect("a location passes only through containers");
        let mut ancestors = SmallVec::<usize, 8>::new();
        let mut start = 0;
        for &position in location {
            ancestors.push(start);
            start += packed::child_offset(&bytes[start..], position as usize);
        }
        let old = start..start + packed::len(&bytes[start..]);
        let mut target = Value::from_packed(&bytes[old.clone()]);
        target.update(&[], copied, edit);

        let fits = |new: &&[u8]| bytes.len() - old.len() + new.len() <= packed::MAX_LEN;
        let Some(new) = target.node().packed().filter(fits) else {
            self.unpack(copied);
            return self.update(location, copied, &mut |old, _| *old = mem::take(&mut target));
        };
        if new.len() == old.len() && self.overwrite(start, new) {
            return;
        }
        let bytes = self.node().packed().expect("the value is unchanged");
        let mut spliced = [&bytes[..old.start], new, &bytes[old.end..]].concat();
        for ancestor in ancestors {
            packed::resize(&mut spliced[ancestor..], old.len(), new.len());
        }
        *copied += self.shared_packed_bytes();
        *self = Value::from_packed(&spliced);
    }

    /// Returns false if the bytes are not on the heap or are shared.
    fn overwrite(&mut self, start: usize, new: &[u8]) -> bool {
        let Value::Packed(bytes) = self else { return false };
        bytes.with_arc_mut(|bytes| {
            let Some(bytes) = Arc::get_mut(bytes) else { return false };
            bytes.slice_mut()[start..start + new.len()].copy_from_slice(new);
            true
        })
    }

    fn shared_packed_bytes(&self) -> usize {
        match self {
            Value::Packed(bytes) if ThinArc::strong_count(bytes) > 1 => self.footprint(),
            _ => 0,
        }
    }

    /// Unpacks the top level of a packed array or object.
    fn unpack(&mut self, copied: &mut usize) {
        if let Some(bytes) = self.node().packed() {
            *copied += self.shared_packed_bytes();
            let items = packed::Items::of(bytes).map(Value::from_packed).collect();
            *self = Value::unpacked(bytes[0], items);
        }
    }

    pub(super) fn pack_if_small(&mut self) {
        let node = self.node();
        let tag = match node.0 {
            Stored::Array(_) => packed::ARRAY,
            Stored::Object(_) => packed::OBJECT,
            _ => return,
        };
        if node.size() > packed::MAX_LEN || node.child_count() > packed::MAX_CHILDREN {
            return;
        }
        if node.children().any(|child| child.packed().is_none()) {
            return;
        }
        let mut bytes = Vec::with_capacity(node.size());
        bytes.extend(packed::header(tag, node.size(), node.child_count()));
        for item in node.items() {
            bytes.extend_from_slice(item.packed().expect("a small container has short names"));
        }
        *self = Value::from_packed(&bytes);
    }

    /// The value must be an array, and the call must be inside [`Value::update`], which packs the
    /// array again.
    pub(crate) fn array_mut(&mut self, copied: &mut usize) -> &mut Array {
        self.unpack(copied);
        let Value::Array(array) = self else { unreachable!("the caller has checked the type") };
        unshare(array, UNPACKED_OVERHEAD, copied)
    }

    /// [`Value::array_mut`] for an object.
    fn object_mut(&mut self, copied: &mut usize) -> &mut Object {
        self.unpack(copied);
        let Value::Object(object) = self else { unreachable!("the caller has checked the type") };
        unshare(object, UNPACKED_OVERHEAD, copied)
    }

    /// Inserts into an array.
    pub(crate) fn insert_elements(&mut self, position: usize, new: &[Value], copied: &mut usize) {
        if !self.splice_children(position..position, new, copied) {
            let array = self.array_mut(copied);
            for (position, element) in (position..).zip(new) {
                array.insert(position, element.clone(), copied);
            }
        }
    }

    /// Adds a member whose name the object does not have.
    pub(crate) fn push_member(&mut self, name: Value, value: Value, copied: &mut usize) {
        let (end, items) = (self.node().child_count(), [name, value]);
        if !self.splice_children(end..end, &items, copied) {
            let [name, value] = items;
            self.object_mut(copied).push(name, value, copied);
        }
    }

    /// Removes an element of an array or a member of an object.
    pub(crate) fn remove_child(&mut self, position: usize, copied: &mut usize) {
        if self.splice_children(position..position + 1, &[], copied) {
            return;
        }
        if self.node().kind() == Kind::Array {
            self.array_mut(copied).remove(position, copied);
        } else {
            self.object_mut(copied).remove(position, copied);
        }
    }

    /// Replaces children of a packed array or object with [items](packed), without unpacking the
    /// others. Returns false if the value or the result is not packed.
    fn splice_children(&mut self, old: Range<usize>, new: &[Value], copied: &mut usize) -> bool {
        let Some(bytes) = self.node().packed() else { return false };
        let items_per_child = if bytes[0] == packed::OBJECT { 2 } else { 1 };
        let start = packed::item_offset(bytes, items_per_child * old.start);
        let end = packed::item_offset(bytes, items_per_child * old.end);
        let len = bytes.len() - (end - start) + new.iter().map(Value::size).sum::<usize>();
        let children = packed::child_count(bytes) - old.len() + new.len() / items_per_child;
        if len > packed::MAX_LEN || children > packed::MAX_CHILDREN {
            return false;
        }
        let mut spliced = Vec::with_capacity(len);
        spliced.extend(packed::header(bytes[0], len, children));
        spliced.extend_from_slice(&bytes[packed::CONTAINER_HEADER..start]);
        for item in new {
            let Some(item) = item.node().packed() else { return false };
            spliced.extend_from_slice(item);
        }
        spliced.extend_from_slice(&bytes[end..]);
        *copied += self.shared_packed_bytes();
        *self = Value::from_packed(&spliced);
        true
    }

    /// Appends to a string.
    pub(crate) fn push_text(&mut self, suffix: &str, copied: &mut usize) {
        let footprint = self.footprint();
        if let Value::String(string) = self {
            let string = unshare(string, footprint, copied);
            string.text.push_str(suffix);
            string.plain &= text::is_plain(suffix.as_bytes());
        } else {
            *copied += self.shared_packed_bytes();
            let prefix = self.node().text().expect("the caller has checked the type");
            *self = Value::from_text(&[prefix, suffix].concat());
        }
    }

    /// Applies a merge patch (RFC 7396).
    pub(crate) fn merge(&mut self, patch: &Value, copied: &mut usize) {
        if patch.node().kind() != Kind::Object {
            *self = patch.clone();
            return;
        }
        if self.node().kind() != Kind::Object {
            *self = Value::unpacked(packed::OBJECT, Vec::new());
        }
        let mut patch = patch.clone();
        let changes = patch.object_mut(&mut 0);
        let object = self.object_mut(copied);
        for change in changes.iter() {
            let name = change.name.node().string().expect("a name is a string");
            let position = object.find(name).map(|(position, _)| position);
            match (position, change.value.node().kind()) {
                (Some(position), Kind::Null) => object.remove(position, copied),
                (None, Kind::Null) => {}
                (Some(position), _) => {
                    object.update(position, copied, |old, copied| old.merge(&change.value, copied));
                }
                (None, _) => {
                    let mut value = Value::default();
                    value.merge(&change.value, copied);
                    object.push(change.name.clone(), value, copied);
                }
            }
        }
        self.pack_if_small();
    }
}

fn unshare<'v, T: Clone>(shared: &'v mut Arc<T>, bytes: usize, copied: &mut usize) -> &'v mut T {
    if !shared.is_unique() {
        *copied += bytes;
    }
    Arc::make_mut(shared)
}
