//! HRANDFIELD.

use super::as_hash;
use crate::command::args::{is, text};
use crate::command::sampling::{self, SampleStrategy};
use crate::command::{Context, Request};
use crate::hash::{HashRef, Pair};
use crate::random::Random;
use std::collections::BTreeSet;
use wire::reply::{Protocol, Reply};

pub(super) fn hrandfield(cx: &mut Context<'_>, request: &Request<'_>) {
    let values = match request.args {
        [_, _] | [_, _, _] => false,
        [_, _, _, word] if is(word, "withvalues") => true,
        _ => return cx.reply.error(text::SYNTAX),
    };
    let count = match request.args.get(2).map(|word| sampling::parse_count(word)).transpose() {
        Ok(Some(count)) if values && !(-(i64::MAX / 2)..=i64::MAX / 2).contains(&count) => {
            return cx.reply.error("ERR value is out of range");
        }
        Ok(count) => count,
        Err(error) => return cx.reply.error(error),
    };
    let (mut random, cutoff) = (cx.data.keyspace.random.clone(), cx.data.field_cutoff());
    let hash = as_hash(cx.data.read(request.hash, request.arg(1)), cutoff);
    match (hash.map(|hash| hash.filter(|hash| hash.live_len() > 0)), count) {
        (Err(error), _) => cx.reply.error(error),
        (Ok(None), None) => cx.reply.null(),
        (Ok(None), Some(_)) => cx.reply.array(0),
        (Ok(Some(hash)), None) => Sampler::new(hash).pick(&mut random).0.reply(&mut cx.reply),
        (Ok(Some(hash)), Some(count)) => {
            Fields { reply: &mut cx.reply, values }.sample(hash, count, &mut random);
        }
    }
    cx.data.keyspace.random = random;
}

/// Picks live fields of a hash that has some.
enum Sampler<'a> {
    /// Most fields are live, so an expired one is drawn again.
    Draw(HashRef<'a>),
    Live(Vec<Pair<'a>>),
}

impl<'a> Sampler<'a> {
    fn new(hash: HashRef<'a>) -> Self {
        if hash.live_len() * 8 >= hash.len() {
            Sampler::Draw(hash)
        } else {
            Sampler::Live(all(hash))
        }
    }

    fn pick(&self, random: &mut Random) -> Pair<'a> {
        match self {
            Sampler::Live(pairs) => pairs[random.below(pairs.len() as u64) as usize],
            Sampler::Draw(hash) => loop {
                if let Some(pair) = hash.random(&mut || random.number()) {
                    return pair;
                }
            },
        }
    }
}

fn all(hash: HashRef<'_>) -> Vec<Pair<'_>> {
    let mut pairs = Vec::new();
    hash.each(|field, value| pairs.push((field, value)));
    pairs
}

fn pick_different<'a>(hash: HashRef<'a>, count: usize, random: &mut Random) -> Vec<Pair<'a>> {
    let strategy = SampleStrategy::of(count, hash.live_len());
    if strategy == SampleStrategy::Draw && !hash.is_packed() {
        let (sampler, mut seen) = (Sampler::new(hash), BTreeSet::new());
        let picks = std::iter::repeat_with(|| sampler.pick(random));
        return picks.filter(|(field, _)| seen.insert(field.to_vec())).take(count).collect();
    }
    let mut pairs = all(hash);
    if strategy != SampleStrategy::All {
        sampling::keep_random(&mut pairs, count, random);
    }
    pairs
}

/// Writes fields and optional values: flat in RESP2, as pairs in RESP3.
struct Fields<'r, 'b> {
    reply: &'r mut Reply<'b>,
    values: bool,
}

impl Fields<'_, '_> {
    fn sample(&mut self, hash: HashRef<'_>, count: i64, random: &mut Random) {
        if sampling::is_reply_too_large(count, hash.footprint(), hash.len()) {
            self.reply.error("ERR value is out of range");
        } else if count < 0 {
            let sampler = Sampler::new(hash);
            self.begin(count.unsigned_abs() as usize);
            (0..count.unsigned_abs()).for_each(|_| self.add(sampler.pick(random)));
        } else {
            let picked = pick_different(hash, count as usize, random);
            self.begin(picked.len());
            for pair in picked {
                self.add(pair);
            }
        }
    }

    fn begin(&mut self, count: usize) {
        let flat = self.values && self.reply.protocol() == Protocol::Resp2;
        self.reply.array(if flat { count * 2 } else { count });
    }

    fn add(&mut self, (field, value): Pair<'_>) {
        if self.values && self.reply.protocol() == Protocol::Resp3 {
            self.reply.array(2);
        }
        field.reply(self.reply);
        if self.values {
            value.element.reply(self.reply);
        }
    }
}
