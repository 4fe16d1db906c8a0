//! The expiries of a leaf's lanes.
//!
//! ```text
//! base u64, then for each lane an offset u32
//! WIDE u64, then for each lane an expiry u64     if they span more than 49 days
//! ```
//!
//! All bits are set for a lane without an expiry. Lanes beyond the end have none either.

use super::expiries::Summary;
use super::leaf::LANES;

/// In place of the base.
const WIDE: u64 = u64::MAX;
const NONE: u32 = u32::MAX;

/// Empty until a lane gets an expiry.
#[derive(Clone, Default, Debug)]
pub(super) struct LeafExpiries(Box<[u32]>);

impl LeafExpiries {
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    #[inline]
    pub(super) fn get(&self, lane: usize) -> Option<u64> {
        let (base, words) = self.0.split_first_chunk()?;
        match join(*base) {
            WIDE => {
                words.as_chunks().0.get(lane).filter(|pair| **pair != [NONE; 2]).copied().map(join)
            }
            base => {
                words.get(lane).filter(|word| **word != NONE).map(|word| base + u64::from(*word))
            }
        }
    }

    /// The lanes that have an expiry, with that expiry.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, u64)> {
        (0..self.0.len().min(LANES)).filter_map(|lane| Some((lane, self.get(lane)?)))
    }

    pub(super) fn summary(&self) -> Summary {
        let narrow = self.0.split_first_chunk().filter(|(base, _)| join(**base) != WIDE);
        let Some((base, offsets)) = narrow else {
            return self.iter().map(|(_, at)| Summary::of(at)).fold(Summary::NONE, Summary::and);
        };
        // Without branches, so that the loops are vectorised. NONE + 1 wraps to the least value.
        let count = offsets.iter().filter(|word| **word != NONE).count();
        let least = offsets.iter().fold(NONE, |least, word| least.min(*word));
        let after = offsets.iter().fold(0, |most, word| most.max(word.wrapping_add(1)));
        let at = |offset| join(*base) + u64::from(offset);
        match count {
            0 => Summary::NONE,
            _ => Summary { count, earliest: at(least), latest: at(after - 1) },
        }
    }

    /// Changes one of the `count` lanes that are in use.
    pub(super) fn set(&mut self, lane: usize, count: usize, expires: Option<u64>) {
        if self.try_set(lane, expires).is_some() {
            return;
        }
        let Some(at) = expires else { return };
        let Summary { earliest, latest, .. } = self.summary().and(Summary::of(at));
        let (base, width) = match u64::from(NONE - 1).checked_sub(latest - earliest) {
            // Most new expiries are later than the existing ones.
            Some(spare) => (earliest.saturating_sub(spare / 4), 1),
            None => (WIDE, 2),
        };
        let mut words = vec![NONE; 2 + width * count.max(lane + 1).next_multiple_of(4)];
        words[..2].copy_from_slice(&split(base));
        let old = std::mem::replace(self, LeafExpiries(words.into()));
        for (lane, at) in old.iter().chain([(lane, at)]) {
            self.try_set(lane, Some(at)).expect("the base and the length suit every expiry");
        }
    }

    /// Returns `None` if the lane or the expiry is out of range.
    fn try_set(&mut self, lane: usize, expires: Option<u64>) -> Option<()> {
        let (base, words) = self.0.split_first_chunk_mut()?;
        let offset = |at: u64| u32::try_from(at.checked_sub(join(*base))?).ok();
        match (join(*base), expires) {
            (WIDE, _) => *words.as_chunks_mut().0.get_mut(lane)? = expires.map_or([NONE; 2], split),
            (_, None) => *words.get_mut(lane)? = NONE,
            (_, Some(at)) => *words.get_mut(lane)? = offset(at).filter(|word| *word != NONE)?,
        }
        Some(())
    }
}

#[inline]
fn join([low, high]: [u32; 2]) -> u64 {
    u64::from(high) << 32 | u64::from(low)
}

fn split(number: u64) -> [u32; 2] {
    [number as u32, (number >> 32) as u32]
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::Rng;

    #[test]
    fn expiries_match_a_model_around_the_range_of_an_offset() {
        let (mut rng, span) = (Rng::new(1), u64::from(NONE));
        for first in [0, 1 << 41, i64::MAX as u64 - 2 * span].repeat(300) {
            let (mut expiries, mut model) = (LeafExpiries::default(), [None; LANES]);
            let steps = [0, 1, span / 2, span - 2, span - 1, span, span + 1, 2 * span];
            let steps = &steps[..1 + rng.below(8) as usize];
            for count in 1..=LANES {
                let lane = rng.below(count as u64) as usize;
                let step = steps.get(rng.below(steps.len() as u64 + 1) as usize);
                model[lane] = step.map(|step| first + step);
                expiries.set(lane, count, model[lane]);
                assert!((0..LANES).map(|lane| expiries.get(lane)).eq(model));
                let (summary, times) = (expiries.summary(), || model.into_iter().flatten());
                assert_eq!((summary.count, summary.earliest()), (times().count(), times().min()));
                assert_eq!(summary.latest, times().max().unwrap_or(0));
            }
            assert!(steps.contains(&span) || expiries.bytes() <= 8 + 4 * LANES);
        }
    }
}
