//! Paths in both of Redis's syntaxes: JSONPath, which starts with `$`, and the legacy syntax.
//!
//! The two have the same selectors. They differ in the shape of a command's reply.

mod filter;
mod parser;
mod search;

use smallvec::SmallVec;

use self::filter::Filter;
use self::search::Search;
pub(crate) use self::search::{Budget, clamp_index};
use crate::limits::MAX_MATCHES;
use crate::{Document, Error, Node};

/// The steps that an estimate of a path's cost may take.
const TRIAL_STEPS: usize = 512;

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
    /// What its regular expressions took to compile.
    compile_steps: usize,
}

#[derive(Clone, Debug)]
struct Segment {
    /// After `..`: the selector applies to the value and to all its descendants.
    descends: bool,
    selector: Selector,
}

/// Chooses among the children of a value.
#[derive(Clone, Debug)]
enum Selector {
    /// The name is UTF-8.
    Name(SmallVec<u8, 24>),
    Index(i64),
    Wildcard,
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: usize,
    },
    Union(Vec<Selector>),
    Filter(Box<Filter>),
}

/// The positions of the children that lead from the root to a value.
pub(crate) type Location = SmallVec<u32, 8>;

/// The results for the matches of a path, of which there is usually one.
pub(crate) type Matches<T> = SmallVec<T, 1>;

impl Path {
    /// Parses a path in either syntax.
    pub fn parse(text: &[u8]) -> Result<Path, Error> {
        let is_legacy = Path::is_legacy_text(text);
        let (segments, compile_steps) = parser::parse(text, is_legacy)?;
        Ok(Path { segments, is_legacy, compile_steps })
    }

    /// Returns whether the path has the legacy syntax, for which a command replies with one value.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Returns whether the path has only names and indexes, so that it matches at most one value.
    pub fn is_single(&self) -> bool {
        self.segments.iter().all(Segment::is_single)
    }

    /// Returns true only if a valid path with this text [is single](Path::is_single). It is much
    /// faster than parsing.
    pub fn is_surely_single(text: &[u8]) -> bool {
        !text.array_windows().any(|pair| pair == b"..")
            && !text.iter().any(|byte| matches!(byte, b'*' | b',' | b':' | b'?'))
    }

    /// Returns all matches in Redis's order, also for a legacy path.
    pub fn select<'d>(&self, document: &'d Document) -> Result<Vec<Node<'d>>, Error> {
        Ok(self.nodes(document, &mut Budget::new(document))?.into_iter().collect())
    }

    /// A name may start with `$`, so `$a` is a legacy path.
    pub(crate) fn is_legacy_text(text: &[u8]) -> bool {
        !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
    }

    pub(crate) fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    pub(crate) fn nodes<'d>(
        &self,
        document: &'d Document,
        budget: &mut Budget,
    ) -> Result<Matches<Node<'d>>, Error> {
        budget.spend(self.compile_steps)?;
        let mut nodes = Matches::new();
        let root = document.root();
        Search::new(root, budget)
            .run(&self.segments, root, &mut |node, _, _| push_match(&mut nodes, node))?;
        Ok(nodes)
    }

    /// Calls `on_match` with each match and its location, for a write.
    pub(crate) fn locate(
        &self,
        document: &Document,
        on_match: &mut dyn FnMut(Node<'_>, &[u32]),
    ) -> Result<(), Error> {
        let (root, mut budget) = (document.root(), Budget::new(document));
        let mut matches = 0;
        Search::new(root, &mut budget).run(&self.segments, root, &mut |node, location, budget| {
            // The write descends to each location again.
            budget.spend(location.len())?;
            matches += 1;
            if matches > MAX_MATCHES {
                return Err(Error::TooManyMatches);
            }
            on_match(node, location);
            Ok(())
        })
    }

    /// Removes the last segment of a single path, and returns it if it is a name.
    pub(crate) fn pop_name(&mut self) -> Option<String> {
        match self.segments.pop()?.selector {
            Selector::Name(name) => String::from_utf8(name.to_vec()).ok(),
            _ => None,
        }
    }

    /// [`Path::cost`] before the path is parsed. Most reads are of small documents with simple
    /// paths, and for those the estimate would otherwise take as long as the read.
    pub(crate) fn cost_of_text(text: &[u8], document: &Document) -> usize {
        let root = document.root();
        let is_linear =
            || !text.array_windows().any(|pair| matches!(pair, b".." | [b',' | b'?', _]));
        if root.packed().is_some() && is_linear() {
            return root.size();
        }
        Path::parse(text).map_or(0, |path| path.cost(document))
    }

    /// Returns an upper estimate of the bytes that a search and a reading of its matches visit.
    pub(crate) fn cost(&self, document: &Document) -> usize {
        let mut node = document.root();
        let mut rest = &self.segments[..];
        while let Some(segment) = rest.split_off_first() {
            if !segment.is_single() {
                let is_linear = segment.is_linear() && rest.iter().all(Segment::is_linear);
                return if is_linear { node.size() } else { self.trial_cost(document) };
            }
            let Some((_, child)) = segment.selector.single_child(node) else { return 0 };
            node = child;
        }
        node.size()
    }

    /// Runs a search whose cost does not follow from its shape, but only for a few steps.
    fn trial_cost(&self, document: &Document) -> usize {
        match self.nodes(document, &mut Budget::with_steps(TRIAL_STEPS)) {
            Ok(nodes) => TRIAL_STEPS + nodes.iter().map(|node| node.size()).sum::<usize>(),
            Err(_) => Budget::new(document).remaining(),
        }
    }
}

fn push_match<T>(matches: &mut Matches<T>, found: T) -> Result<(), Error> {
    if matches.len() == MAX_MATCHES {
        return Err(Error::TooManyMatches);
    }
    matches.push(found);
    Ok(())
}

impl Segment {
    fn is_single(&self) -> bool {
        !self.descends && matches!(self.selector, Selector::Name(_) | Selector::Index(_))
    }

    /// Returns whether the segment visits only children, and each at most once.
    fn is_linear(&self) -> bool {
        !self.descends && !matches!(self.selector, Selector::Union(_) | Selector::Filter(_))
    }
}
