//! Values of the types that Redis implements as modules.
//!
//! The rest of the store knows such a value only by [`ModuleValue`]. A further type needs an
//! implementation of that trait, an entry in `TYPES`, and its commands.

mod json;

use std::any::Any;
use std::fmt::Debug;

/// All types that can be loaded.
const TYPES: [&ModuleType; 1] = [&json::TYPE];

/// What all values of one type have in common.
#[derive(Debug)]
pub struct ModuleType {
    /// The reply to TYPE, and the name in RDB files. It has nine characters.
    pub name: &'static str,
    /// The version of the encoding that [`ModuleValue::save`] writes.
    pub(crate) version: u16,
    /// Returns the function that reads an encoding of this version, if there is one.
    pub(crate) loader: fn(version: u16) -> Option<Load>,
    /// The command that creates a key from that encoding, and its argument between the two.
    pub(crate) create_command: (&'static str, &'static str),
}

/// Decodes a value from its one string in an RDB file. Returns `None` if that is invalid.
pub(crate) type Load = fn(&[u8]) -> Option<Box<dyn ModuleValue>>;

impl ModuleType {
    /// Looks up a type that can be loaded.
    pub fn named(name: &str) -> Option<&'static ModuleType> {
        TYPES.into_iter().find(|known| known.name == name)
    }
}

/// A value of such a type.
pub trait ModuleValue: Any + Debug + Send + Sync {
    /// Its type.
    fn module_type(&self) -> &'static ModuleType;

    /// Clones it in constant time. The clones share their parts copy-on-write.
    fn share(&self) -> Box<dyn ModuleValue>;

    /// Bytes of memory it accounts for, shared or not.
    fn footprint(&self) -> usize;

    /// Bytes that were copied since the last call because a clone shared them.
    fn take_copied(&mut self) -> usize;

    /// Drops it, calling `pause` periodically. Returns the bytes freed, excluding shared parts.
    fn free(self: Box<Self>, pause: &mut dyn FnMut()) -> usize;

    /// Returns its encoding. Equal values have equal encodings, so digests use it too.
    fn save(&self) -> Vec<u8>;
}

impl dyn ModuleValue {
    /// Returns the value if it has this type.
    pub fn downcast<T: ModuleValue>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }

    /// The same, for changing the value.
    pub fn downcast_mut<T: ModuleValue>(&mut self) -> Option<&mut T> {
        (self as &mut dyn Any).downcast_mut()
    }
}

impl Clone for Box<dyn ModuleValue> {
    fn clone(&self) -> Self {
        self.share()
    }
}
