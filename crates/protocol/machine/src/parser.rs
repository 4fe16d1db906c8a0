//! Parsing that an I/O thread does for a state machine.

use core::any::Any;

/// Finds the requests in a batch of inputs, without access to the state machine.
///
/// An input may begin in the middle of a request, which only the state machine knows. It decides
/// whether to use the result, and must behave the same either way.
pub trait Parser: Any + Send {
    /// Begins a new batch.
    fn clear(&mut self);

    /// Adds the next input of the batch.
    fn parse(&mut self, input: &[u8]);
}

impl dyn Parser {
    /// The parser as the type that the state machine has created.
    #[inline]
    pub fn downcast<T: Parser>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }
}

/// The result of parsing one input.
#[derive(Clone, Copy)]
pub struct Parsed<'a> {
    /// The parser that has the batch.
    pub parser: &'a dyn Parser,
    /// The input's position in the batch.
    pub index: usize,
}
