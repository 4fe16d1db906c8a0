//! Estimates the size of a union, an intersection or a difference from a sample of its inputs.

use super::source::Source;
use crate::command::Data;
use crate::random::Random;

/// The most members that are sampled.
const MAX_SAMPLES: usize = 64;
/// The estimate makes one lookup for this many members of the inputs, so it is never the long part.
const MEMBERS_PER_LOOKUP: usize = 64;

/// How a command combines its sets or sorted sets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum Combination {
    Union,
    Intersection,
    Difference,
}

/// About how many members the result has. `None` if the inputs are too small for a sample.
pub(in crate::command) fn result_len(
    data: &Data<'_>,
    keys: &[&[u8]],
    combination: Combination,
) -> Option<usize> {
    let inputs = super::source::sources(data, keys);
    let total: usize = inputs.iter().map(|input| input.len()).sum();
    let samples = (total.checked_div(inputs.len())? / MEMBERS_PER_LOOKUP).min(MAX_SAMPLES);
    // Each member of the result is in these inputs.
    let candidates = match combination {
        Combination::Union => &inputs[..],
        Combination::Intersection => std::slice::from_ref(inputs.iter().min_by_key(|i| i.len())?),
        Combination::Difference => &inputs[..1],
    };
    let len: usize = candidates.iter().map(|input| input.len()).sum();
    let mut random = data.keyspace.random.clone();
    let mut kept = 0.0;
    for sample in 0..samples {
        let member = member_at(candidates, len * sample / samples, &mut random)?;
        let copies = inputs.iter().filter(|input| input.score(data, &member).is_some()).count();
        kept += match combination {
            Combination::Union => 1.0 / copies as f64,
            Combination::Intersection => f64::from(copies == inputs.len()),
            Combination::Difference => f64::from(copies == 1),
        };
    }
    (samples > 0).then(|| (len as f64 * kept / samples as f64) as usize)
}

/// A random member of the input that has this position, if all inputs are put in a row.
fn member_at(inputs: &[Source<'_>], mut position: usize, random: &mut Random) -> Option<Vec<u8>> {
    for input in inputs {
        if position < input.len() {
            return input.random(random);
        }
        position -= input.len();
    }
    None
}
