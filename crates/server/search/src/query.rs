//! The syntax tree of a query. Attribute names and parameters are already resolved in it.

mod brackets;
mod parse;
mod scanner;
mod vectors;

pub(crate) use self::parse::parse;
use crate::index::{Circle, NumberRange};

/// The set of all TEXT fields.
pub(crate) const ALL_FIELDS: u128 = u128::MAX;

/// A parsed query.
pub(crate) struct Query<'a> {
    pub(crate) filter: Clause<'a>,
    /// `=>[KNN ...]`: the number of neighbours among the matches of the filter, and of what.
    pub(crate) nearest: Option<(usize, VectorQuery<'a>)>,
}

/// A condition on documents.
pub(crate) struct Clause<'a> {
    pub(crate) condition: Condition<'a>,
    /// Multiplies the clause's score.
    pub(crate) weight: f64,
    /// `$slop` and `$inorder`, which override the options of the command.
    pub(crate) slop: Option<u32>,
    pub(crate) is_in_order: Option<bool>,
}

/// What a clause asks of a document. `attribute` is a position in the schema, and `fields` has a
/// bit for each TEXT field.
pub(crate) enum Condition<'a> {
    All,
    Nothing,
    /// A stop word. It is left out of the clause around it.
    Ignored,
    Word {
        word: Vec<u8>,
        fields: u128,
        is_verbatim: bool,
    },
    Words {
        pattern: Pattern,
        fields: u128,
    },
    Phrase {
        words: Vec<Vec<u8>>,
        fields: u128,
    },
    EmptyText {
        fields: u128,
    },
    Tags {
        attribute: usize,
        patterns: Vec<Pattern>,
    },
    Range {
        attribute: usize,
        range: NumberRange,
    },
    Near {
        attribute: usize,
        circle: Circle,
    },
    Missing {
        attribute: usize,
    },
    VectorRange {
        radius: f64,
        query: VectorQuery<'a>,
    },
    Keys(&'a [&'a [u8]]),
    And(Vec<Clause<'a>>),
    Or(Vec<Clause<'a>>),
    Not(Box<Clause<'a>>),
    /// Matches every document, and adds to the score of those that match the inner clause.
    Optional(Box<Clause<'a>>),
}

/// Selects words or tags.
pub(crate) enum Pattern {
    Exact(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// `w'...'`, with its backslashes.
    Wildcard(Vec<u8>),
    Fuzzy {
        word: Vec<u8>,
        distance: usize,
    },
}

/// What KNN and VECTOR_RANGE have in common.
pub(crate) struct VectorQuery<'a> {
    pub(crate) attribute: usize,
    pub(crate) vector: &'a [u8],
    /// The property that gets the distance.
    pub(crate) distance_name: Option<Vec<u8>>,
    pub(crate) ef_runtime: Option<usize>,
    pub(crate) epsilon: Option<f64>,
    /// `HYBRID_POLICY ADHOC_BF`: compare with every match of the filter.
    pub(crate) is_exact: bool,
}

impl<'a> From<Condition<'a>> for Clause<'a> {
    fn from(condition: Condition<'a>) -> Clause<'a> {
        Clause { condition, weight: 1.0, slop: None, is_in_order: None }
    }
}

impl Clause<'_> {
    fn is_ignored(&self) -> bool {
        matches!(self.condition, Condition::Ignored)
    }
}
