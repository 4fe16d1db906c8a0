//! Writes values as JSON text, compactly or in the layout that JSON.GET was asked for.

use crate::Error;
use crate::limits::MAX_SIZE;
use crate::node::{Kind, Node, Stored};
use crate::number::Number;
use crate::value::{Value, digits, packed};

/// Returns a capacity that usually holds the text of values of this size.
pub(crate) fn estimate_len(size: usize) -> usize {
    2 * size + 32
}

pub(crate) fn write_compact(node: Node<'_>, out: &mut Vec<u8>) {
    match node.0 {
        Stored::Packed(bytes) => {
            write_packed(bytes, out);
        }
        Stored::String(string) => write_string(string.text.as_bytes(), string.plain, out),
        Stored::Array(array) => {
            out.push(b'[');
            for element in array.iter_from(0) {
                write_item(element, out);
                out.push(b',');
            }
            close(b']', out);
        }
        Stored::Object(object) => {
            out.push(b'{');
            for member in object.iter() {
                write_item(&member.name, out);
                out.push(b':');
                write_item(&member.value, out);
                out.push(b',');
            }
            close(b'}', out);
        }
    }
}

#[inline(always)]
fn write_item(item: &Value, out: &mut Vec<u8>) {
    if let Value::Inline(bytes) = item {
        write_packed(bytes, out);
    } else {
        write_compact(item.node(), out);
    }
}

/// Writes the value with which `bytes` starts, and returns the bytes after it.
#[inline(always)]
fn write_packed<'b>(bytes: &'b [u8], out: &mut Vec<u8>) -> &'b [u8] {
    let (value, rest) = bytes.split_at(packed::len(bytes));
    match value[0] {
        packed::SHORT_STRING.. => write_string(&value[1..], true, out),
        tag @ packed::FLOAT.. => digits::write_text((tag - packed::FLOAT).into(), &value[1..], out),
        packed::NULL => out.extend_from_slice(b"null"),
        packed::FALSE => out.extend_from_slice(b"false"),
        packed::TRUE => out.extend_from_slice(b"true"),
        packed::ARRAY | packed::OBJECT => write_packed_container(value, out),
        tag @ (packed::PLAIN_STRING | packed::ESCAPED_STRING) => {
            write_string(&value[packed::STRING_HEADER..], tag == packed::PLAIN_STRING, out);
        }
        _ => write_number(packed::number(value).expect("the other tags are numbers"), out),
    }
    rest
}

fn write_packed_container(container: &[u8], out: &mut Vec<u8>) {
    let is_object = container[0] == packed::OBJECT;
    let mut items = &container[packed::CONTAINER_HEADER..];
    out.push(if is_object { b'{' } else { b'[' });
    while !items.is_empty() {
        if is_object {
            items = write_packed_item(items, b':', out);
        }
        items = write_packed_item(items, b',', out);
    }
    close(if is_object { b'}' } else { b']' }, out);
}

/// Most items are short strings, for which a copy of a fixed size is faster than an exact one.
#[inline(always)]
fn write_packed_item<'b>(items: &'b [u8], separator: u8, out: &mut Vec<u8>) -> &'b [u8] {
    const BLOCK: usize = 16;
    let len = usize::from(items[0].wrapping_sub(packed::SHORT_STRING));
    if len + 3 <= BLOCK
        && let Some(block) = items.first_chunk::<BLOCK>()
    {
        let start = out.len();
        out.extend_from_slice(block);
        let text = &mut out[start..start + BLOCK];
        (text[0], text[len + 1], text[len + 2]) = (b'"', b'"', separator);
        out.truncate(start + len + 3);
        return &items[1 + len..];
    }
    let rest = write_packed(items, out);
    out.push(separator);
    rest
}

/// Writes the closing bracket in place of the comma after the last child.
pub(crate) fn close(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

pub(crate) fn write_number(number: Number, out: &mut Vec<u8>) {
    match number {
        Number::Integer(value) => wire::number::write_i64(value, out),
        Number::Unsigned(value) => wire::number::write_u64(value, out),
        Number::Float(value) => {
            let (chars, codes) = digits::encode(value);
            digits::write_text(chars, &codes, out);
        }
    }
}

/// Returns whether JSON text holds a string without escapes.
pub(crate) fn is_plain(text: &[u8]) -> bool {
    // Without an early exit the loop is vectorised.
    !text.iter().fold(false, |found, &byte| found | needs_escape(byte))
}

fn needs_escape(byte: u8) -> bool {
    (byte < b' ') | (byte == b'"') | (byte == b'\\')
}

#[inline(always)]
fn write_string(text: &[u8], plain: bool, out: &mut Vec<u8>) {
    out.push(b'"');
    if plain {
        out.extend_from_slice(text);
    } else {
        write_escaped(text, out);
    }
    out.push(b'"');
}

fn write_escaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let Some(run) = text.iter().position(|&byte| needs_escape(byte)) {
        out.extend_from_slice(&text[..run]);
        match text[run] {
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            byte => {
                let low = b"0123456789abcdef"[usize::from(byte % 16)];
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + byte / 16, low]);
            }
        }
        text = &text[run + 1..];
    }
    out.extend_from_slice(text);
}

/// The INDENT, NEWLINE and SPACE options of JSON.GET.
#[derive(Clone, Copy, Default)]
pub(crate) struct Layout<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

impl Layout<'_> {
    /// Returns the combined length of the options, which is 0 for compact text.
    pub(crate) fn len(self) -> usize {
        self.indent.len() + self.newline.len() + self.space.len()
    }
}

/// Writes text in a [`Layout`]. The caller may enclose values in arrays and objects of its own.
pub(crate) struct Writer<'a> {
    pub(crate) out: Vec<u8>,
    layout: Layout<'a>,
    depth: usize,
    /// Whether the innermost open array or object has no child yet.
    is_empty: bool,
    layout_bytes: usize,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(layout: Layout<'a>) -> Self {
        Writer { out: Vec::new(), layout, depth: 0, is_empty: false, layout_bytes: 0 }
    }

    pub(crate) fn value(&mut self, node: Node<'_>) -> Result<(), Error> {
        if self.layout.len() == 0 || node.child_count() == 0 {
            write_compact(node, &mut self.out);
            return Ok(());
        }
        if node.kind() == Kind::Array {
            return self.array(node.children());
        }
        self.open(b'{');
        let mut items = node.items();
        while let (Some(name), Some(value)) = (items.next(), items.next()) {
            self.name(name.string().expect("a name is a string"))?;
            self.value(value)?;
        }
        self.close(b'}')
    }

    pub(crate) fn array<'d>(&mut self, nodes: impl Iterator<Item = Node<'d>>) -> Result<(), Error> {
        self.open(b'[');
        for node in nodes {
            self.start_child()?;
            self.value(node)?;
        }
        self.close(b']')
    }

    pub(crate) fn open(&mut self, bracket: u8) {
        self.out.push(bracket);
        self.depth += 1;
        self.is_empty = true;
    }

    /// Starts a member of the open object.
    pub(crate) fn name(&mut self, name: &[u8]) -> Result<(), Error> {
        self.start_child()?;
        write_string(name, false, &mut self.out);
        self.out.push(b':');
        self.pad(self.layout.space, 1)
    }

    pub(crate) fn close(&mut self, bracket: u8) -> Result<(), Error> {
        self.depth -= 1;
        if !self.is_empty {
            self.start_line()?;
        }
        self.is_empty = false;
        self.out.push(bracket);
        Ok(())
    }

    fn start_child(&mut self) -> Result<(), Error> {
        if !self.is_empty {
            self.out.push(b',');
        }
        self.is_empty = false;
        self.start_line()
    }

    fn start_line(&mut self) -> Result<(), Error> {
        self.pad(self.layout.newline, 1)?;
        self.pad(self.layout.indent, self.depth)
    }

    fn pad(&mut self, padding: &[u8], times: usize) -> Result<(), Error> {
        if padding.is_empty() {
            return Ok(());
        }
        self.layout_bytes += padding.len() * times;
        if self.layout_bytes > MAX_SIZE {
            return Err(Error::ReplyTooLarge);
        }
        for _ in 0..times {
            self.out.extend_from_slice(padding);
        }
        Ok(())
    }
}
