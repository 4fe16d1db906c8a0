//! Checks the positions of words: phrases, SLOP and INORDER.

use roaring::RoaringBitmap;

use super::matching::Matcher;
use super::{Node, Operation};
use crate::Error;
use crate::index::Reader;

/// How close the operands of an intersection must be. `slop` is the number of other words that may
/// be between them in all.
#[derive(Clone, Copy)]
pub(super) enum Proximity {
    Phrase,
    InOrder { slop: u32 },
    AnyOrder { slop: u32 },
}

impl Proximity {
    pub(super) fn new(slop: Option<u32>, is_in_order: bool) -> Option<Proximity> {
        if is_in_order {
            return Some(Proximity::InOrder { slop: slop.unwrap_or(u32::MAX) });
        }
        slop.filter(|&slop| slop != u32::MAX).map(|slop| Proximity::AnyOrder { slop })
    }

    /// `lists` has the ascending positions of each operand, and no list is empty.
    fn holds(self, lists: &[Vec<u32>]) -> bool {
        match self {
            Proximity::Phrase => lists[0].iter().any(|&start| {
                let mut following = lists[1..].iter().zip(start + 1..);
                following.all(|(list, expected)| list.binary_search(&expected).is_ok())
            }),
            Proximity::InOrder { slop } => lists[0].iter().any(|&start| {
                let end = lists[1..].iter().try_fold(start, |previous, list| {
                    list.get(list.partition_point(|&position| position < previous)).copied()
                });
                end.is_some_and(|end| is_within(start, end, lists.len(), slop))
            }),
            Proximity::AnyOrder { slop } => lists.iter().flatten().any(|&start| {
                let end = lists.iter().try_fold(start, |end, list| {
                    let next = list.get(list.partition_point(|&position| position < start))?;
                    Some(end.max(*next))
                });
                end.is_some_and(|end| is_within(start, end, lists.len(), slop))
            }),
        }
    }
}

fn is_within(start: u32, end: u32, word_count: usize, slop: u32) -> bool {
    u64::from(end - start) < u64::from(slop) + word_count as u64
}

/// An operand of an intersection that is a word or a pattern.
struct Operand<'i> {
    readers: Vec<Reader<'i>>,
    fields: u128,
}

impl<'i> Operand<'i> {
    fn of(node: &Node<'i>) -> Option<Operand<'i>> {
        let Operation::Terms { terms, fields } = &node.operation else { return None };
        Some(Operand {
            readers: terms.iter().map(|term| term.postings.reader()).collect(),
            fields: *fields,
        })
    }
}

impl<'i> Matcher<'i, '_> {
    /// Returns the candidates in which `nodes`, which they all match, are close enough.
    pub(super) fn close(
        self,
        nodes: &[Node<'i>],
        proximity: Proximity,
        candidates: &RoaringBitmap,
    ) -> Result<Vec<u32>, Error> {
        if let Some(operands) = nodes.iter().map(Operand::of).collect() {
            return self.close_words(operands, proximity, candidates);
        }
        let mut ids = Vec::new();
        let mut buffers = Vec::new();
        for id in candidates {
            let lists = self.position_lists(nodes, id, &mut buffers)?;
            self.budget.spend(lists.iter().map(Vec::len).sum::<usize>() * lists.len() / 2)?;
            if lists.len() < 2 || proximity.holds(lists) {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    /// Like [`close`](Self::close) for the usual case that all operands are words. It reads each
    /// list of postings once, instead of searching it for each candidate.
    fn close_words(
        self,
        mut operands: Vec<Operand<'i>>,
        proximity: Proximity,
        candidates: &RoaringBitmap,
    ) -> Result<Vec<u32>, Error> {
        let reader_count: usize = operands.iter().map(|operand| operand.readers.len()).sum();
        let mut lists = vec![Vec::new(); operands.len()];
        let mut ids = Vec::new();
        for id in candidates {
            let mut position_count = 0;
            for (Operand { readers, fields }, list) in operands.iter_mut().zip(&mut lists) {
                list.clear();
                for posting in readers.iter_mut().filter_map(|reader| reader.seek(id)) {
                    position_count += posting.positions().len();
                    let found = posting.positions().iter().filter(|found| found.is_in(*fields));
                    list.extend(found.map(|position| position.word_number()));
                }
                if readers.len() > 1 {
                    list.sort_unstable();
                }
            }
            self.budget.spend(reader_count + position_count * lists.len() / 2)?;
            if proximity.holds(&lists) {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    /// Returns the divisor by which TFIDF and BM25 penalise words that are far apart.
    pub(super) fn spread(self, root: &Node<'i>, id: u32) -> Result<f64, Error> {
        let (Operation::And(nodes, _) | Operation::Or(nodes)) = &root.operation else {
            return Ok(1.0);
        };
        let mut buffers = Vec::new();
        let lists = self.position_lists(nodes, id, &mut buffers)?;
        let squares = lists.windows(2).map(|pair| f64::from(least_gap(&pair[0], &pair[1])).powi(2));
        Ok(squares.sum::<f64>().sqrt().floor().max(1.0))
    }

    /// Returns the positions of each node that has any in the document.
    fn position_lists<'l>(
        self,
        nodes: &[Node<'i>],
        id: u32,
        buffers: &'l mut Vec<Vec<u32>>,
    ) -> Result<&'l [Vec<u32>], Error> {
        buffers.resize_with(nodes.len(), Vec::new);
        let mut count = 0;
        for node in nodes {
            let list = &mut buffers[count];
            list.clear();
            self.positions(node, id, list)?;
            list.sort_unstable();
            count += usize::from(!list.is_empty());
        }
        Ok(&buffers[..count])
    }

    /// Appends the positions of the words by which `node` matches the document, and returns whether
    /// it matches. The proximity of a nested intersection is not checked again, because that would
    /// take time exponential in the depth.
    pub(super) fn positions(
        self,
        node: &Node<'i>,
        id: u32,
        list: &mut Vec<u32>,
    ) -> Result<bool, Error> {
        self.budget.spend(1)?;
        let start = list.len();
        let is_match = match &node.operation {
            Operation::All => true,
            Operation::Terms { terms, fields } => {
                self.budget.spend(terms.len() * 4)?;
                for posting in terms.iter().filter_map(|term| term.postings.get(id)) {
                    self.budget.spend(posting.positions().len() / 2)?;
                    let found = posting.positions().iter().filter(|found| found.is_in(*fields));
                    list.extend(found.map(|position| position.word_number()));
                }
                list.len() > start
            }
            Operation::And(nodes, _) | Operation::Or(nodes) => {
                let mut count = 0;
                for node in nodes {
                    count += usize::from(self.positions(node, id, list)?);
                }
                count == nodes.len() || (count > 0 && matches!(node.operation, Operation::Or(_)))
            }
            Operation::Optional(inner) => {
                self.positions(inner, id, list)?;
                true
            }
            Operation::Not(inner) => !self.positions(inner, id, &mut Vec::new())?,
            Operation::Tags(_) | Operation::Range(..) | Operation::Found(_) => {
                !self.matches(node, Some(&RoaringBitmap::from([id])))?.is_empty()
            }
        };
        if !is_match {
            list.truncate(start);
        }
        Ok(is_match)
    }
}

/// Returns the least distance between the members of two ascending lists.
fn least_gap(mut left: &[u32], mut right: &[u32]) -> u32 {
    let mut least = u32::MAX;
    while let ([first, ..], [second, ..]) = (left, right) {
        least = least.min(first.abs_diff(*second));
        if first < second {
            left = &left[1..];
        } else {
            right = &right[1..];
        }
    }
    least
}
