//! Collects the `k` nearest IDs from distances that arrive in any order, and may repeat an ID.

use std::cmp::Ordering;

use crate::Neighbour;

pub(crate) struct Best {
    k: usize,
    /// Sorted and cut to `k` only now and then, so that an offer takes amortised logarithmic time.
    neighbours: Vec<Neighbour>,
    /// The `k`th neighbour at the last cut. Nothing beyond it can be among the results.
    last: Option<Neighbour>,
}

impl Best {
    pub(crate) fn new(k: usize) -> Best {
        Best { k, neighbours: Vec::new(), last: None }
    }

    pub(crate) fn offer(&mut self, neighbour: Neighbour) {
        if self.last.is_none_or(|last| nearer_first(&neighbour, &last).is_lt()) {
            self.neighbours.push(neighbour);
            if self.neighbours.len() / 2 >= self.k {
                self.cut();
            }
        }
    }

    /// Returns the distance of the `k`th ID, if that many have been offered.
    pub(crate) fn cut(&mut self) -> Option<f64> {
        self.neighbours.sort_unstable_by(|left, right| {
            left.id.cmp(&right.id).then(left.distance.total_cmp(&right.distance))
        });
        self.neighbours.dedup_by_key(|neighbour| neighbour.id);
        self.neighbours.sort_unstable_by(nearer_first);
        self.neighbours.truncate(self.k);
        self.last = self.neighbours.last().copied().filter(|_| self.neighbours.len() == self.k);
        self.last.map(|last| last.distance)
    }

    pub(crate) fn finish(mut self) -> Vec<Neighbour> {
        self.cut();
        self.neighbours
    }
}

fn nearer_first(left: &Neighbour, right: &Neighbour) -> Ordering {
    left.distance.total_cmp(&right.distance).then(left.id.cmp(&right.id))
}
