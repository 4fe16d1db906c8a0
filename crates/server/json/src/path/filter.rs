//! The conditions in `[?(...)]`.

use std::cmp::Ordering;

use regex_lite::{Regex, RegexBuilder};

use super::Segment;
use super::search::{BYTES_PER_STEP, Search};
use crate::node::Kind;
use crate::value::Value;
use crate::{Error, Node};

#[derive(Clone, Debug)]
pub(super) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Exists(Operand),
    Compare(Operand, Comparison, Operand),
    /// `=~` with a literal pattern.
    Matches(Operand, Pattern),
    /// `=~` with a pattern from the document.
    MatchesOperand(Operand, Operand),
}

#[derive(Clone, Debug)]
pub(super) enum Operand {
    Literal(Value),
    /// A path from `@`.
    Relative(Vec<Segment>),
    /// A path from `$`.
    Absolute(Vec<Segment>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Filter {
    pub(super) fn accepts<'d>(
        &self,
        node: Node<'d>,
        search: &mut Search<'_, 'd>,
    ) -> Result<bool, Error> {
        search.budget.spend(1)?;
        match self {
            Filter::Any(filters) | Filter::All(filters) => {
                let decisive = matches!(self, Filter::Any(_));
                for filter in filters {
                    if filter.accepts(node, search)? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Filter::Not(filter) => Ok(!filter.accepts(node, search)?),
            Filter::Exists(Operand::Literal(value)) => {
                Ok(value.node().kind() != Kind::Bool || value.node().is_true())
            }
            Filter::Exists(operand) => Ok(!operand.values(node, search)?.is_empty()),
            Filter::Compare(left, comparison, right) => {
                let rights = right.values(node, search)?;
                for left in left.values(node, search)? {
                    for &right in &rights {
                        search.budget.spend(comparison_steps(left, right))?;
                        if comparison.holds(left, right) {
                            return Ok(true);
                        }
                    }
                }
                Ok(false)
            }
            Filter::Matches(operand, pattern) => pattern.matches_any(operand, node, search),
            Filter::MatchesOperand(operand, patterns) => {
                for source in patterns.values(node, search)?.into_iter().filter_map(Node::text) {
                    let pattern = Pattern::compile(source);
                    let steps = pattern.as_ref().map(Pattern::compile_steps);
                    search.budget.spend(steps.unwrap_or(Pattern::MAX_COMPILE_STEPS))?;
                    if let Some(pattern) = pattern
                        && pattern.matches_any(operand, node, search)?
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

impl Operand {
    fn values<'v, 'd: 'v>(
        &'v self,
        current: Node<'d>,
        search: &mut Search<'_, 'd>,
    ) -> Result<super::Matches<Node<'v>>, Error> {
        let mut values = super::Matches::new();
        let (segments, start) = match self {
            Operand::Literal(value) => {
                values.push(value.node());
                return Ok(values);
            }
            Operand::Relative(segments) => (segments, current),
            Operand::Absolute(segments) => (segments, search.root),
        };
        search.run(segments, start, &mut |node, _, _| super::push_match(&mut values, node))?;
        Ok(values)
    }
}

fn comparison_steps(left: Node<'_>, right: Node<'_>) -> usize {
    let size = left.size().min(right.size());
    if left.child_count() > 0 { size } else { 1 + size / BYTES_PER_STEP }
}

impl Comparison {
    fn holds(self, left: Node<'_>, right: Node<'_>) -> bool {
        let order = order(left, right);
        match self {
            Comparison::Equal => order == Some(Ordering::Equal),
            Comparison::NotEqual => order != Some(Ordering::Equal),
            Comparison::Less => order.is_some_and(Ordering::is_lt),
            Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
            Comparison::Greater => order.is_some_and(Ordering::is_gt),
            Comparison::GreaterOrEqual => order.is_some_and(Ordering::is_ge),
        }
    }
}

/// Values of different types have no order, nor have arrays or objects that differ.
fn order(left: Node<'_>, right: Node<'_>) -> Option<Ordering> {
    match (left.kind(), right.kind()) {
        (Kind::Number, Kind::Number) => left.number()?.compare(right.number()?),
        (Kind::String, Kind::String) => Some(left.string().cmp(&right.string())),
        (Kind::Bool, Kind::Bool) => Some(left.is_true().cmp(&right.is_true())),
        _ => left.equals(right).then_some(Ordering::Equal),
    }
}

/// A regular expression. Matching takes time for the text's length times the program's size.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    regex: Regex,
    size_kib: usize,
}

impl Pattern {
    /// The sizes in KiB with which a program is tried. Each is also its steps per byte of text.
    const SIZES_KIB: [usize; 3] = [2, 16, 128];
    const COMPILE_STEPS_PER_KIB: usize = 64;
    const MAX_COMPILE_STEPS: usize = Self::SIZES_KIB[2] * Self::COMPILE_STEPS_PER_KIB;
    const MAX_SOURCE_LEN: usize = 4096;

    /// Returns `None` if the pattern is invalid or too large.
    pub(super) fn compile(source: &str) -> Option<Pattern> {
        if source.len() > Self::MAX_SOURCE_LEN {
            return None;
        }
        // The library does not report a program's size, but the limit that it passes bounds it.
        Self::SIZES_KIB.into_iter().find_map(|size_kib| {
            let regex = RegexBuilder::new(source).size_limit(size_kib << 10).build().ok()?;
            Some(Pattern { regex, size_kib })
        })
    }

    pub(super) fn compile_steps(&self) -> usize {
        self.size_kib * Self::COMPILE_STEPS_PER_KIB + self.regex.as_str().len()
    }

    fn matches_any<'d>(
        &self,
        operand: &Operand,
        node: Node<'d>,
        search: &mut Search<'_, 'd>,
    ) -> Result<bool, Error> {
        for text in operand.values(node, search)?.into_iter().filter_map(Node::text) {
            search.budget.spend((text.len() + 1) * self.size_kib)?;
            if self.regex.is_match(text) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
