//! The value of a JSON key.

use std::mem;

use crate::limits::MAX_SIZE;
use crate::value::{Release, Value};
use crate::{Error, Node, cbor, parse};

/// A JSON document. A clone takes constant time, and shares memory until either is changed.
#[derive(Clone, Debug, Default)]
pub struct Document {
    root: Value,
    copied: usize,
}

impl Document {
    /// Parses a client's text, within the [limits](crate::limits).
    pub fn parse(text: &[u8]) -> Result<Document, Error> {
        Ok(Document::new(parse::argument(text)?.value))
    }

    /// Loads the text of the RDB module type `ReJSON-RL`, version 3. It has no size limit. Bytes
    /// that are not UTF-8 become U+FFFD.
    pub fn load_text(text: &[u8]) -> Result<Document, Error> {
        parse::stored(text).map(Document::new)
    }

    /// Loads the CBOR of the RDB module type `ReJSON-RL`, version 4.
    pub fn load_binary(bytes: &[u8]) -> Result<Document, Error> {
        cbor::decode(bytes).map(Document::new)
    }

    pub(crate) fn new(root: Value) -> Document {
        Document { root, copied: 0 }
    }

    /// Appends compact text, from which [`Document::load_text`] restores the same document.
    pub fn write_text(&self, out: &mut Vec<u8>) {
        self.root().write_text(out);
    }

    /// Returns the top-level value.
    pub fn root(&self) -> Node<'_> {
        self.root.node()
    }

    /// Returns the bytes of memory that the document refers to, shared or not, in constant time.
    pub fn footprint(&self) -> usize {
        self.root.footprint()
    }

    /// Returns the bytes that were copied since the last call because a clone shared them.
    pub fn take_copied(&mut self) -> usize {
        mem::take(&mut self.copied)
    }

    /// Drops the document, and calls `pause` after every thousand or so values. Returns the bytes
    /// that were freed, which excludes those that a clone still shares.
    pub fn free(self, pause: &mut dyn FnMut()) -> usize {
        let mut release = Release::new(pause);
        self.root.free(&mut release);
        release.bytes
    }

    /// Checks the size after a change. A document that was loaded with a larger size may shrink.
    pub(crate) fn check_growth(&self, added: usize, removed: usize) -> Result<(), Error> {
        let too_large = added > removed && self.root.size() + added - removed > MAX_SIZE;
        if too_large { Err(Error::TooLarge) } else { Ok(()) }
    }

    /// Calls `edit` once, on the value that the child positions in `location` lead to. Its second
    /// argument counts copied bytes.
    pub(crate) fn update(
        &mut self,
        location: &[u32],
        mut edit: impl FnMut(&mut Value, &mut usize),
    ) {
        self.root.update(location, &mut self.copied, &mut edit);
    }
}
