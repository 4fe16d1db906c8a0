//! GROUPBY and its reducers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::options::Reduce;
use super::{Row, Rows};
use crate::args::{self, Args, keyword, property_name};
use crate::expression::Resolver;
use crate::order::compare_values;
use crate::value::Value;
use crate::{Budget, Error};

const SAMPLE_LEN_MAX: usize = 1000;

/// A GROUPBY whose properties are slots.
pub(super) struct Grouping {
    pub(super) keys: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

/// A REDUCE clause.
pub(super) struct Reducer {
    function: Function,
    /// The property that is reduced. COUNT has none.
    slot: Option<usize>,
}

#[derive(Clone, Copy)]
enum Function {
    Count,
    Sum,
    Min,
    Max,
    Average,
    Deviation,
    Quantile(f64),
    CountDistinct,
    List,
    /// With BY, the slot to order by and whether it ascends.
    First(Option<(usize, bool)>),
    Sample(usize),
}

/// The state of each reducer, by the key of the group.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Groups(BTreeMap<Vec<Value>, Vec<State>>);

/// What a reducer knows about one group.
#[derive(Serialize, Deserialize)]
enum State {
    Numbers(Summary),
    Distinct(BTreeSet<Value>),
    Values(Vec<Value>, usize),
    /// The value and the key that it is ordered by.
    First(Option<(Option<Value>, Option<Value>)>),
}

#[derive(Serialize, Deserialize)]
struct Summary {
    count: f64,
    sum: f64,
    min: f64,
    max: f64,
    /// The mean and the sum of squared deviations, by Welford's method.
    mean: f64,
    squares: f64,
}

impl Grouping {
    /// Whether [`Groups::merge`] gives the same result as one pass over all rows. It does not if a
    /// reducer depends on the order of the rows.
    pub(super) fn is_mergeable(&self) -> bool {
        let is_ordered = |reducer: &Reducer| {
            matches!(reducer.function, Function::First(_) | Function::Sample(_))
        };
        !self.reducers.iter().any(is_ordered)
    }

    /// Adds each row to its groups.
    pub(super) fn reduce(
        &self,
        rows: Rows<'_>,
        seed: [u8; 16],
        budget: &Budget,
    ) -> Result<Groups, Error> {
        let hasher = SipHasher13::new_with_key(&seed);
        let mut groups: BTreeMap<Vec<Value>, Vec<State>> = BTreeMap::new();
        for row in rows {
            let row = row?;
            for key in self.keys_of(&row, budget)? {
                let bytes: usize = key.iter().map(Value::footprint).sum();
                let depth = (groups.len() + 2).ilog2() as usize;
                budget.spend(depth * (1 + bytes / 64) + self.reducers.len())?;
                if !groups.contains_key(&key) {
                    budget.hold(64 + bytes + self.reducers.len() * size_of::<State>())?;
                }
                let start = || self.reducers.iter().map(Reducer::start).collect();
                let states = groups.entry(key).or_insert_with(start);
                for (reducer, state) in self.reducers.iter().zip(states) {
                    reducer.add(state, &row, &hasher, budget)?;
                }
            }
        }
        Ok(Groups(groups))
    }

    /// Returns a row for each group, in the order of the groups' keys.
    pub(super) fn finish(&self, groups: Groups) -> Vec<Row> {
        let rows = groups.0.into_iter().map(|(key, states)| {
            let reduced = self.reducers.iter().zip(states);
            let reduced = reduced.map(|(reducer, state)| reducer.finish(state));
            Row { id: None, values: key.into_iter().chain(reduced).map(Some).collect() }
        });
        rows.collect()
    }

    /// Returns the groups that a row belongs to. A list puts it into a group for each element.
    fn keys_of(&self, row: &Row, budget: &Budget) -> Result<Vec<Vec<Value>>, Error> {
        let mut keys = vec![Vec::with_capacity(self.keys.len())];
        let mut held = 0;
        for &slot in &self.keys {
            match row.get(slot) {
                Some(Value::List(items)) if !items.is_empty() => {
                    let count = keys.len().saturating_mul(items.len());
                    let bytes = count.saturating_mul((self.keys.len() + 1) * size_of::<Value>());
                    budget.hold(bytes)?;
                    held += bytes;
                    let extend =
                        |key: &Vec<Value>, item| [key, std::slice::from_ref(item)].concat();
                    let extended =
                        keys.iter().flat_map(|key| items.iter().map(move |item| extend(key, item)));
                    keys = extended.collect();
                }
                value => {
                    let value = value.clone().filter(|value| !matches!(value, Value::List(_)));
                    for key in &mut keys {
                        key.push(value.clone().unwrap_or(Value::Null));
                    }
                }
            }
        }
        budget.release(held);
        Ok(keys)
    }
}

impl Groups {
    /// Adds the groups of another shard.
    pub(super) fn merge(&mut self, other: Groups, budget: &Budget) -> Result<(), Error> {
        for (key, others) in other.0 {
            budget.spend((self.0.len() + 2).ilog2() as usize + others.len())?;
            let Some(states) = self.0.get_mut(&key) else {
                self.0.insert(key, others);
                continue;
            };
            for pair in states.iter_mut().zip(others) {
                match pair {
                    (State::Numbers(summary), State::Numbers(other)) => summary.merge(&other),
                    (State::Distinct(seen), State::Distinct(other)) => {
                        budget.spend(other.len() * (seen.len() + 2).ilog2() as usize)?;
                        seen.extend(other);
                    }
                    (State::Values(numbers, _), State::Values(other, _)) => numbers.extend(other),
                    _ => return Err(Error::InvalidPart),
                }
            }
        }
        Ok(())
    }
}

impl Reducer {
    pub(super) fn parse(reduce: &Reduce<'_>, resolve: &mut Resolver<'_>) -> Result<Reducer, Error> {
        let name = keyword(reduce.function);
        let mut args = Args::new(reduce.arguments);
        if name == "COLLECT" {
            return Err(Error::unsupported("REDUCE COLLECT"));
        }
        let property = if name == "COUNT" { None } else { Some(args.value(&name)?) };
        let function = match name.as_str() {
            "COUNT" => Function::Count,
            "SUM" => Function::Sum,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "AVG" => Function::Average,
            "STDDEV" => Function::Deviation,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "TOLIST" => Function::List,
            "QUANTILE" => match args.number(&name)? {
                fraction @ 0.0..=1.0 => Function::Quantile(fraction),
                _ => return Err(Error::invalid("Percentage must be between 0.0 and 1.0")),
            },
            "RANDOM_SAMPLE" => match args.count(&name)? {
                len @ ..=SAMPLE_LEN_MAX => Function::Sample(len),
                _ => return Err(Error::invalid("Sample size too large")),
            },
            "FIRST_VALUE" if args.accept("BY") => {
                let slot = resolve(property_name(args.value(&name)?))?;
                Function::First(Some((slot, args.accept("ASC") || !args.accept("DESC"))))
            }
            "FIRST_VALUE" => Function::First(None),
            _ => return Err(Error::invalid(format!("No such reducer: {name}"))),
        };
        if let Some(extra) = args.next() {
            return Err(args::unknown(extra));
        }
        let slot = property.map(|property| resolve(property_name(property))).transpose()?;
        Ok(Reducer { function, slot })
    }

    fn start(&self) -> State {
        match self.function {
            Function::CountDistinct | Function::List => State::Distinct(BTreeSet::new()),
            Function::Quantile(_) | Function::Sample(_) => State::Values(Vec::new(), 0),
            Function::First(_) => State::First(None),
            _ => State::Numbers(Summary::EMPTY),
        }
    }

    fn add(
        &self,
        state: &mut State,
        row: &Row,
        hasher: &SipHasher13,
        budget: &Budget,
    ) -> Result<(), Error> {
        let value = self.slot.and_then(|slot| row.get(slot).as_ref());
        let elements = match value {
            Some(Value::List(items)) => items,
            value => value.map_or(&[][..], std::slice::from_ref),
        };
        budget.spend_bytes(value.map_or(0, Value::footprint))?;
        match (state, self.function) {
            (State::Numbers(summary), Function::Count) => summary.count += 1.0,
            (State::Numbers(summary), Function::Deviation) => {
                summary.extend(elements.iter().filter_map(Value::to_number));
            }
            (State::Numbers(summary), _) => summary.extend(value.and_then(Value::to_number)),
            (State::Distinct(seen), function) => {
                let whole = value.map_or(&[][..], std::slice::from_ref);
                let values = if matches!(function, Function::List) { elements } else { whole };
                for value in values.iter().filter(|value| **value != Value::Null) {
                    budget.spend((seen.len() + 2).ilog2() as usize)?;
                    if seen.insert(value.clone()) {
                        budget.hold(value.footprint() + 16)?;
                    }
                }
            }
            (State::Values(sample, seen), Function::Sample(len)) => {
                let Some(value) = value else { return Ok(()) };
                *seen += 1;
                if sample.len() < len {
                    budget.hold(value.footprint())?;
                    sample.push(value.clone());
                } else if let Some(replaced) =
                    sample.get_mut((hasher.hash(&seen.to_le_bytes()) % *seen as u64) as usize)
                {
                    budget.hold(value.footprint())?;
                    budget.release(std::mem::replace(replaced, value.clone()).footprint());
                }
            }
            (State::Values(numbers, _), _) => {
                budget.hold(size_of_val(elements))?;
                numbers.extend(elements.iter().filter_map(Value::to_number).map(Value::Number));
            }
            (State::First(first), function) => {
                let order = if let Function::First(order) = function { order } else { None };
                let key = order.and_then(|(slot, _)| row.get(slot).clone());
                let key = key.filter(|key| *key != Value::Null);
                let is_ascending = order.is_none_or(|(_, is_ascending)| is_ascending);
                let precedes =
                    |best: &Option<Value>| compare_values(&key, best, is_ascending).is_lt();
                if first.as_ref().is_none_or(|(_, best)| precedes(best)) {
                    budget.hold(value.map_or(0, Value::footprint))?;
                    let replaced =
                        first.replace((value.cloned(), key)).and_then(|(value, _)| value);
                    budget.release(replaced.as_ref().map_or(0, Value::footprint));
                }
            }
        }
        Ok(())
    }

    fn finish(&self, state: State) -> Value {
        match (state, self.function) {
            (State::Numbers(summary), function) => Value::Number(summary.result(function)),
            (State::Distinct(seen), Function::List) => Value::List(seen.into_iter().collect()),
            (State::Distinct(seen), _) => Value::Number(seen.len() as f64),
            (State::Values(numbers, _), Function::Quantile(_)) if numbers.is_empty() => {
                Value::Number(f64::NAN)
            }
            (State::Values(mut numbers, _), Function::Quantile(fraction)) => {
                let rank = (fraction * numbers.len() as f64).ceil() as usize;
                numbers.select_nth_unstable(rank.saturating_sub(1)).1.clone()
            }
            (State::Values(sample, _), _) => Value::List(sample.into()),
            (State::First(first), _) => first.and_then(|(value, _)| value).unwrap_or(Value::Null),
        }
    }
}

impl Summary {
    const EMPTY: Summary = Summary {
        count: 0.0,
        sum: 0.0,
        min: f64::INFINITY,
        max: f64::NEG_INFINITY,
        mean: 0.0,
        squares: 0.0,
    };

    fn extend(&mut self, numbers: impl IntoIterator<Item = f64>) {
        for number in numbers {
            self.count += 1.0;
            self.sum += number;
            self.min = self.min.min(number);
            self.max = self.max.max(number);
            let deviation = number - self.mean;
            self.mean += deviation / self.count;
            self.squares += deviation * (number - self.mean);
        }
    }

    /// Adds the numbers of another summary, by the method of Chan, Golub and LeVeque.
    fn merge(&mut self, other: &Summary) {
        if other.count == 0.0 {
            return;
        }
        let (count, deviation) = (self.count + other.count, other.mean - self.mean);
        self.squares += other.squares + deviation * deviation * self.count * other.count / count;
        self.mean += deviation * other.count / count;
        self.count = count;
        self.sum += other.sum;
        self.min = self.min.min(other.min);
        self.max = self.max.max(other.max);
    }

    fn result(&self, function: Function) -> f64 {
        match function {
            Function::Min => self.min,
            Function::Max => self.max,
            Function::Sum if self.count == 0.0 => f64::NAN,
            Function::Sum => self.sum,
            Function::Average => self.sum / self.count,
            Function::Deviation if self.count < 2.0 => 0.0,
            Function::Deviation => (self.squares / (self.count - 1.0)).sqrt(),
            _ => self.count,
        }
    }
}
