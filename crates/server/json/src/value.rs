//! An owned JSON value. Clones share memory until one of them is changed.
//!
//! The form of a value follows from its content. It is [packed] if it fits that encoding with all
//! its descendants. Otherwise it is a [`LongString`], an [`Array`] or an [`Object`].

pub(crate) mod array;
pub(crate) mod builder;
pub(crate) mod digits;
mod edit;
pub(crate) mod object;
pub(crate) mod packed;
pub(crate) mod sequence;

use triomphe::{Arc, ThinArc, UniqueArc};

use self::array::Array;
use self::object::Object;
use crate::node::{Node, Stored};
use crate::number::Number;
use crate::text;

/// With the discriminant, this makes a value 16 bytes large.
const INLINE_LEN: usize = 15;
/// The reference count and the length before the bytes of a packed value.
const PACKED_OVERHEAD: usize = 16;
/// About the memory of an empty [`Array`], [`Object`] or [`LongString`].
const UNPACKED_OVERHEAD: usize = 96;

#[derive(Clone, Debug)]
pub(crate) enum Value {
    /// A packed value, followed by padding.
    Inline([u8; INLINE_LEN]),
    Packed(ThinArc<(), u8>),
    String(Arc<LongString>),
    Array(Arc<Array>),
    Object(Arc<Object>),
}

/// A string that is too long to be packed.
#[derive(Clone, Debug)]
pub(crate) struct LongString {
    pub(crate) text: String,
    /// Whether JSON text holds it without escapes.
    pub(crate) plain: bool,
}

impl Default for Value {
    fn default() -> Value {
        Value::from_packed(&[packed::NULL])
    }
}

impl Value {
    #[inline]
    pub(crate) fn from_packed(bytes: &[u8]) -> Value {
        if bytes.len() > INLINE_LEN {
            return Value::Packed(ThinArc::from_header_and_slice((), bytes));
        }
        let mut inline = [0; INLINE_LEN];
        inline[..bytes.len()].copy_from_slice(bytes);
        Value::Inline(inline)
    }

    pub(crate) fn from_bool(value: bool) -> Value {
        Value::from_packed(&[if value { packed::TRUE } else { packed::FALSE }])
    }

    #[inline]
    pub(crate) fn from_number(number: Number) -> Value {
        Value::from_packed(&packed::encode_number(number))
    }

    pub(crate) fn from_text(text: &str) -> Value {
        let plain = text::is_plain(text.as_bytes());
        if !packed::string_fits(text.as_bytes()) {
            return Value::String(Arc::new(LongString { text: text.to_owned(), plain }));
        }
        let mut bytes = Vec::with_capacity(packed::STRING_HEADER + text.len());
        packed::push_string(text.as_bytes(), plain, &mut bytes);
        Value::from_packed(&bytes)
    }

    /// Copies a value that is not an array or an object.
    pub(crate) fn from_scalar(node: Node<'_>) -> Value {
        match node.0 {
            Stored::String(string) => Value::String(Arc::new(string.clone())),
            _ => Value::from_packed(node.packed().expect("other scalars are packed")),
        }
    }

    /// Makes an array or an object, as `tag` says, of its [items](packed).
    pub(crate) fn from_items(tag: u8, items: Vec<Value>) -> Value {
        let mut container = Value::unpacked(tag, items);
        container.pack_if_small();
        container
    }

    fn unpacked(tag: u8, items: Vec<Value>) -> Value {
        if tag == packed::ARRAY {
            Value::Array(Arc::new(Array::new(items)))
        } else {
            Value::Object(Arc::new(Object::new(items)))
        }
    }

    #[inline]
    pub(crate) fn node(&self) -> Node<'_> {
        Node(match self {
            Value::Inline(bytes) => Stored::Packed(&bytes[..packed::len(bytes)]),
            Value::Packed(bytes) => Stored::Packed(&bytes.slice),
            Value::String(string) => Stored::String(string),
            Value::Array(array) => Stored::Array(array),
            Value::Object(object) => Stored::Object(object),
        })
    }

    /// Returns the size that the [limits](crate::limits) count.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.node().size()
    }

    /// Returns the memory outside the value's own 16 bytes.
    #[inline]
    pub(crate) fn footprint(&self) -> usize {
        self.node().footprint()
    }

    pub(crate) fn free(self, release: &mut Release<'_>) {
        let footprint = self.footprint();
        match self {
            Value::Packed(bytes) if ThinArc::strong_count(&bytes) == 1 => release.count(footprint),
            Value::String(string) if string.is_unique() => release.count(footprint),
            Value::Array(array) => {
                if let Some(array) = into_unshared(array) {
                    release.count(UNPACKED_OVERHEAD);
                    array.free(release);
                }
            }
            Value::Object(object) => {
                if let Some(object) = into_unshared(object) {
                    release.count(UNPACKED_OVERHEAD);
                    object.free(release);
                }
            }
            _ => {}
        }
    }
}

impl Stored<'_> {
    /// Returns the memory that this occupies as a [`Value`] of its own.
    #[inline]
    pub(crate) fn footprint(self) -> usize {
        match self {
            Stored::Packed(bytes) if bytes.len() <= INLINE_LEN => 0,
            Stored::Packed(bytes) => PACKED_OVERHEAD + bytes.len(),
            Stored::String(string) => UNPACKED_OVERHEAD + string.text.capacity(),
            Stored::Array(array) => UNPACKED_OVERHEAD + array.footprint(),
            Stored::Object(object) => UNPACKED_OVERHEAD + object.footprint(),
        }
    }
}

/// Gives up a reference, and returns the content if that was the last one.
fn into_unshared<T>(shared: Arc<T>) -> Option<T> {
    Arc::into_unique(shared).map(UniqueArc::into_inner)
}

/// The sums over the items of an array or object.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    size: usize,
    footprint: usize,
}

impl Totals {
    fn of(items: &[Value]) -> Totals {
        let mut totals = Totals::default();
        for item in items {
            totals.add(item);
        }
        totals
    }

    #[inline]
    fn add(&mut self, item: &Value) {
        self.size += item.size();
        self.footprint += item.footprint();
    }

    fn subtract(&mut self, item: &Value) {
        self.size -= item.size();
        self.footprint -= item.footprint();
    }

    fn container_size(self) -> usize {
        packed::CONTAINER_HEADER + self.size
    }
}

/// The progress of freeing a value.
pub(crate) struct Release<'p> {
    pub(crate) bytes: usize,
    parts: usize,
    pause: &'p mut dyn FnMut(),
}

impl<'p> Release<'p> {
    const PARTS_PER_PAUSE: usize = 1024;

    pub(crate) fn new(pause: &'p mut dyn FnMut()) -> Self {
        Release { bytes: 0, parts: 0, pause }
    }

    fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.parts += 1;
        if self.parts.is_multiple_of(Self::PARTS_PER_PAUSE) {
            (self.pause)();
        }
    }
}
