//! Finds the values that a path matches, within a budget of steps.

use super::{Location, Segment, Selector};
use crate::limits::{BASE_STEPS, MAX_STORED_DEPTH, STEPS_PER_BYTE};
use crate::node::Kind;
use crate::{Document, Error, Node};

/// The bytes that can be compared or hashed in the time of one step.
pub(super) const BYTES_PER_STEP: usize = 16;

/// The steps that remain for the paths of one command.
pub(crate) struct Budget(usize);

impl Budget {
    pub(crate) fn new(document: &Document) -> Budget {
        Budget(BASE_STEPS + STEPS_PER_BYTE * document.root().size())
    }

    pub(super) fn with_steps(steps: usize) -> Budget {
        Budget(steps)
    }

    pub(super) fn remaining(&self) -> usize {
        self.0
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Error> {
        let Some(remaining) = self.0.checked_sub(steps) else { return Err(Error::TooManySteps) };
        self.0 = remaining;
        Ok(())
    }
}

/// Receives each match and its location.
type OnMatch<'f, 'd> = &'f mut dyn FnMut(Node<'d>, &[u32], &mut Budget) -> Result<(), Error>;

/// A depth-first search. Each level of its recursion enters a child.
pub(super) struct Search<'b, 'd> {
    pub(super) root: Node<'d>,
    pub(super) budget: &'b mut Budget,
    location: Location,
}

impl<'b, 'd> Search<'b, 'd> {
    pub(super) fn new(root: Node<'d>, budget: &'b mut Budget) -> Self {
        Search { root, budget, location: Location::new() }
    }

    pub(super) fn run(
        &mut self,
        segments: &[Segment],
        node: Node<'d>,
        on_match: OnMatch<'_, 'd>,
    ) -> Result<(), Error> {
        self.budget.spend(1)?;
        let Some((segment, rest)) = segments.split_first() else {
            return on_match(node, &self.location, self.budget);
        };
        if node.child_count() == 0 {
            return Ok(());
        }
        self.select(&segment.selector, rest, node, on_match)?;
        if segment.descends {
            for child in node.children().enumerate() {
                self.enter(segments, child, on_match)?;
            }
        }
        Ok(())
    }

    fn select(
        &mut self,
        selector: &Selector,
        rest: &[Segment],
        node: Node<'d>,
        on_match: OnMatch<'_, 'd>,
    ) -> Result<(), Error> {
        match selector {
            Selector::Name(_) | Selector::Index(_) => {
                if let Selector::Name(name) = selector {
                    self.budget.spend(name.len() / BYTES_PER_STEP)?;
                }
                if let Some(child) = selector.single_child(node) {
                    self.enter(rest, child, on_match)?;
                }
            }
            Selector::Wildcard => {
                for child in node.children().enumerate() {
                    self.enter(rest, child, on_match)?;
                }
            }
            Selector::Slice { start, end, step } if node.kind() == Kind::Array => {
                let len = node.child_count();
                let start = start.map_or(0, |index| clamp_index(index, len));
                let end = end.map_or(len, |index| clamp_index(index, len));
                for position in (start..end).step_by(*step) {
                    self.enter(rest, (position, node.child(position)), on_match)?;
                }
            }
            Selector::Slice { .. } => {}
            Selector::Union(selectors) => {
                self.budget.spend(selectors.len())?;
                for selector in selectors {
                    self.select(selector, rest, node, on_match)?;
                }
            }
            Selector::Filter(filter) => {
                for (position, child) in node.children().enumerate() {
                    if filter.accepts(child, self)? {
                        self.enter(rest, (position, child), on_match)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn enter(
        &mut self,
        segments: &[Segment],
        (position, child): (usize, Node<'d>),
        on_match: OnMatch<'_, 'd>,
    ) -> Result<(), Error> {
        // The paths in a filter continue the location, so this also bounds their stack.
        if self.location.len() == MAX_STORED_DEPTH {
            return Err(Error::TooManySteps);
        }
        self.location.push(position as u32);
        self.run(segments, child, on_match)?;
        self.location.pop();
        Ok(())
    }
}

impl Selector {
    /// Returns the child that a name or an index selects, with its position.
    pub(super) fn single_child<'d>(&self, node: Node<'d>) -> Option<(usize, Node<'d>)> {
        match self {
            Selector::Name(name) => node.member(name),
            Selector::Index(index) if node.kind() == Kind::Array => {
                let len = node.child_count() as i64;
                let position = if *index < 0 { index + len } else { *index };
                let exists = (0..len).contains(&position);
                exists.then(|| (position as usize, node.child(position as usize)))
            }
            _ => None,
        }
    }
}

/// Converts an index, which counts from the end if it is negative, to a position in `0..=len`.
pub(crate) fn clamp_index(index: i64, len: usize) -> usize {
    let len = len as i64;
    (if index < 0 { index + len } else { index }).clamp(0, len) as usize
}
