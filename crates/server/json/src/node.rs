//! Borrowed values, which read the same whether or not they are packed.

use crate::number::Number;
use crate::text;
use crate::value::array::Array;
use crate::value::object::{Member, Object};
use crate::value::sequence::Iter;
use crate::value::{LongString, Value, packed};

/// A value in a document.
#[derive(Clone, Copy, Debug)]
pub struct Node<'d>(pub(crate) Stored<'d>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stored<'d> {
    /// Exactly one packed value.
    Packed(&'d [u8]),
    String(&'d LongString),
    Array(&'d Array),
    Object(&'d Object),
}

/// The content of a [`Node`].
#[derive(Clone, Debug)]
pub enum View<'d> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number without a fraction or an exponent that fits in 64 bits with a sign.
    Integer(i64),
    /// Any other number. It is finite.
    Float(f64),
    /// A string, without escapes.
    String(&'d str),
    /// An array.
    Array(Elements<'d>),
    /// An object.
    Object(Members<'d>),
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

impl<'d> Node<'d> {
    /// Returns the content.
    #[inline]
    pub fn view(self) -> View<'d> {
        match self.number() {
            Some(Number::Integer(value)) => return View::Integer(value),
            Some(number) => return View::Float(number.to_f64()),
            None => {}
        }
        match self.kind() {
            Kind::Array => View::Array(self.children()),
            Kind::Object => {
                View::Object(Members { items: self.items(), remaining: self.child_count() })
            }
            Kind::Bool => View::Bool(self.is_true()),
            _ => self.text().map_or(View::Null, View::String),
        }
    }

    /// Appends the value as compact JSON text.
    pub fn write_text(self, out: &mut Vec<u8>) {
        out.reserve(text::estimate_len(self.size()));
        text::write_compact(self, out);
    }

    #[inline]
    pub(crate) fn kind(self) -> Kind {
        match self.0 {
            Stored::Packed(bytes) => match bytes[0] {
                packed::NULL => Kind::Null,
                packed::FALSE | packed::TRUE => Kind::Bool,
                packed::INT8..=packed::UNSIGNED | packed::FLOAT..packed::SHORT_STRING => {
                    Kind::Number
                }
                packed::ARRAY => Kind::Array,
                packed::OBJECT => Kind::Object,
                _ => Kind::String,
            },
            Stored::String(_) => Kind::String,
            Stored::Array(_) => Kind::Array,
            Stored::Object(_) => Kind::Object,
        }
    }

    /// Returns the name that JSON.TYPE replies with.
    pub(crate) fn type_name(self) -> &'static str {
        match self.kind() {
            Kind::Null => "null",
            Kind::Bool => "boolean",
            Kind::Number if matches!(self.number(), Some(Number::Integer(_))) => "integer",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        }
    }

    /// Returns the size that the [limits](crate::limits) count: the length that the packed
    /// encoding has, or would have.
    #[inline]
    pub(crate) fn size(self) -> usize {
        match self.0 {
            Stored::Packed(bytes) => bytes.len(),
            Stored::String(string) => packed::STRING_HEADER + string.text.len(),
            Stored::Array(array) => array.size(),
            Stored::Object(object) => object.size(),
        }
    }

    #[inline]
    pub(crate) fn footprint(self) -> usize {
        self.0.footprint()
    }

    #[inline]
    pub(crate) fn packed(self) -> Option<&'d [u8]> {
        if let Stored::Packed(bytes) = self.0 { Some(bytes) } else { None }
    }

    pub(crate) fn is_true(self) -> bool {
        self.packed() == Some(&[packed::TRUE])
    }

    #[inline]
    pub(crate) fn number(self) -> Option<Number> {
        packed::number(self.packed()?)
    }

    /// Returns the bytes of a string. Unlike [`Node::text`], this does not read them.
    #[inline]
    pub(crate) fn string(self) -> Option<&'d [u8]> {
        match self.0 {
            Stored::Packed(bytes) => packed::string(bytes),
            Stored::String(string) => Some(string.text.as_bytes()),
            _ => None,
        }
    }

    pub(crate) fn text(self) -> Option<&'d str> {
        match self.0 {
            Stored::String(string) => Some(&string.text),
            _ => Some(str::from_utf8(self.string()?).expect("only UTF-8 is packed")),
        }
    }

    /// Returns the number of elements or members, which is 0 for any other type.
    #[inline]
    pub(crate) fn child_count(self) -> usize {
        match self.0 {
            Stored::Packed(bytes @ [packed::ARRAY | packed::OBJECT, ..]) => {
                packed::child_count(bytes)
            }
            Stored::Array(array) => array.len(),
            Stored::Object(object) => object.len(),
            _ => 0,
        }
    }

    /// Returns an existing element, or the value of an existing member.
    pub(crate) fn child(self, position: usize) -> Node<'d> {
        match self.0 {
            Stored::Packed(bytes) => {
                let rest = &bytes[packed::child_offset(bytes, position)..];
                Node(Stored::Packed(&rest[..packed::len(rest)]))
            }
            Stored::Array(array) => array.get(position).node(),
            Stored::Object(object) => object.get(position).node(),
            Stored::String(_) => unreachable!("a string has no children"),
        }
    }

    /// Returns the position and the value of a member, if this is an object that has the member.
    pub(crate) fn member(self, name: &[u8]) -> Option<(usize, Node<'d>)> {
        match self.0 {
            Stored::Packed(bytes @ [packed::OBJECT, ..]) => {
                let mut items = packed::Items::of(bytes);
                (0..packed::child_count(bytes)).find_map(|position| {
                    let (candidate, value) = (packed::string(items.next()?)?, items.next()?);
                    // Names often differ only at the end, and this check saves a call.
                    let found = candidate.last() == name.last() && candidate == name;
                    found.then_some((position, Node(Stored::Packed(value))))
                })
            }
            Stored::Object(object) => {
                object.find(name).map(|(position, value)| (position, value.node()))
            }
            _ => None,
        }
    }

    /// Iterates over the elements, or over the values of the members.
    pub(crate) fn children(self) -> Elements<'d> {
        let skips_names = self.kind() == Kind::Object;
        Elements { items: self.items(), skips_names, remaining: self.child_count() }
    }

    /// Iterates over the elements, or over the alternating names and values.
    pub(crate) fn items(self) -> Items<'d> {
        match self.0 {
            Stored::Packed(bytes @ [packed::ARRAY | packed::OBJECT, ..]) => {
                Items::Packed(packed::Items::of(bytes))
            }
            Stored::Array(array) => Items::Array(array.iter_from(0)),
            Stored::Object(object) => Items::Object { members: object.iter(), value: None },
            _ => Items::Packed(packed::Items(&[])),
        }
    }

    /// Compares the content. The order of members does not matter, and `1` differs from `1.0`.
    pub(crate) fn equals(self, other: Node<'_>) -> bool {
        if self.kind() != other.kind() || self.size() != other.size() {
            return false;
        }
        match self.view() {
            View::Array(elements) => {
                elements.len() == other.child_count()
                    && elements.zip(other.children()).all(|(left, right)| left.equals(right))
            }
            View::Object(mut members) => {
                members.len() == other.child_count()
                    && members.all(|(name, left)| {
                        other.member(name.as_bytes()).is_some_and(|(_, right)| left.equals(right))
                    })
            }
            View::Integer(_) | View::Float(_) => self.number() == other.number(),
            View::String(text) => other.string() == Some(text.as_bytes()),
            View::Bool(value) => value == other.is_true(),
            View::Null => true,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Items<'d> {
    Packed(packed::Items<'d>),
    Array(Iter<'d, Value>),
    Object { members: Iter<'d, Member>, value: Option<&'d Value> },
}

impl<'d> Iterator for Items<'d> {
    type Item = Node<'d>;

    #[inline]
    fn next(&mut self) -> Option<Node<'d>> {
        match self {
            Items::Packed(items) => items.next().map(|bytes| Node(Stored::Packed(bytes))),
            Items::Array(elements) => elements.next().map(Value::node),
            Items::Object { members, value } => {
                if let Some(value) = value.take() {
                    return Some(value.node());
                }
                let member = members.next()?;
                *value = Some(&member.value);
                Some(member.name.node())
            }
        }
    }
}

/// The elements of an array, in order.
#[derive(Clone, Debug)]
pub struct Elements<'d> {
    items: Items<'d>,
    skips_names: bool,
    remaining: usize,
}

impl<'d> Iterator for Elements<'d> {
    type Item = Node<'d>;

    #[inline]
    fn next(&mut self) -> Option<Node<'d>> {
        self.remaining = self.remaining.checked_sub(1)?;
        if self.skips_names {
            self.items.next();
        }
        self.items.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Elements<'_> {}

/// The names and values of an object, in insertion order.
#[derive(Clone, Debug)]
pub struct Members<'d> {
    items: Items<'d>,
    remaining: usize,
}

impl<'d> Iterator for Members<'d> {
    type Item = (&'d str, Node<'d>);

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        Some((self.items.next()?.text()?, self.items.next()?))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Members<'_> {}
