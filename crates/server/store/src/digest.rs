//! DEBUG DIGEST: a checksum for comparing the data of two servers.
//!
//! A key's digest chains SHA-1 over its name, type and value. Having a TTL counts; its value does
//! not. Key digests are combined with XOR, so order is irrelevant. The algorithm matches Redis's,
//! so the digests are comparable. As in Valkey, the expiry of a hash field does not count.

use crate::hash::ExpiringRef;
use crate::intset::Intset;
use crate::keyspace::Keyspace;
use crate::list::{Item, ListRef, Side};
use crate::pack::{Element, Pack};
use crate::stream::Id;
use crate::table::EntryRef;
use crate::value::{Large, Packing, View};
use sha1::{Digest as _, Sha1};
use wire::number::parse_f64;

/// Twenty bytes; shown as forty hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Digest([u8; 20]);

/// Marker mixed in for a key with a TTL.
const EXPIRES: &[u8] = b"!!expire!!";

impl Digest {
    /// Mixes in `bytes`, independent of order.
    fn join(&mut self, bytes: &[u8]) {
        let sum = Sha1::digest(bytes);
        self.0.iter_mut().zip(sum).for_each(|(byte, other)| *byte ^= other);
    }

    /// Mixes in `bytes`, dependent on order.
    fn chain(&mut self, bytes: &[u8]) {
        self.join(bytes);
        self.0 = Sha1::digest(self.0).into();
    }

    fn chain_value(&mut self, entry: EntryRef<'_>) {
        self.chain_view(entry.view(), entry.expires().is_some());
    }

    fn chain_view(&mut self, view: View<'_>, expires: bool) {
        self.chain(&(view.kind() as u32).to_be_bytes());
        match view {
            View::Int(_) | View::Bytes(_) | View::Big(_) => self.chain(&view.to_vec()),
            View::Packed(packing, bytes) => self.add_packed(packing, bytes),
            View::Large(large) => self.add_large(large),
        }
        if expires {
            self.join(EXPIRES);
        }
    }

    fn add_packed(&mut self, packing: Packing, bytes: &[u8]) {
        let pack = Pack::new(bytes);
        let pairs = pack.iter().step_by(2).zip(pack.iter().skip(1).step_by(2));
        match packing {
            Packing::List => pack.iter().for_each(|element| element.with(|text| self.chain(text))),
            Packing::Set => pack.iter().for_each(|member| member.with(|text| self.join(text))),
            Packing::Integers => {
                Intset::new(bytes)
                    .iter()
                    .for_each(|n| Element::Int(n).with(|text| self.join(text)));
            }
            Packing::Hash => pairs.for_each(|(field, value)| {
                field.with(|field| value.with(|value| self.join_pair(field, value)));
            }),
            Packing::ExpiringHash => self.add_expiring(ExpiringRef::packed(bytes)),
            Packing::Zset => pairs.for_each(|(member, score)| {
                let score = score.with(parse_f64).unwrap_or_default();
                member.with(|member| self.join_scored(member, score));
            }),
        }
    }

    fn add_expiring(&mut self, hash: ExpiringRef<'_>) {
        hash.each(|field, value| {
            field.with(|field| value.element.with(|value| self.join_pair(field, value)));
        });
    }

    fn add_large(&mut self, large: &Large) {
        match large {
            Large::List(list) => {
                let chain = |item: Item<'_>| item.element().with(|text| self.chain(text));
                ListRef::Large(list).each(0..list.len(), Side::Left, chain);
            }
            Large::Set(map) => map.each(|item| self.join(item.key)),
            Large::Zset(zset) => {
                zset.range(0..zset.len(), false, |member, score| self.join_scored(member, score));
            }
            Large::Hash(map) => map.each(|item| self.join_pair(item.key, item.value)),
            Large::ExpiringHash(map) => self.add_expiring(ExpiringRef::Map(map)),
            Large::Module(value) => self.chain(&value.save()),
            Large::Stream(stream) => stream.log.from(Id::MIN).for_each(|entry| {
                self.chain(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
                entry.pairs().flatten().for_each(|word| word.with(|text| self.chain(text)));
            }),
        }
    }

    /// Mixes in a pair, independent of the order of pairs.
    fn join_pair(&mut self, first: &[u8], second: &[u8]) {
        let mut pair = Digest::default();
        pair.chain(first);
        pair.chain(second);
        self.join(&pair.0);
    }

    fn join_scored(&mut self, member: &[u8], score: f64) {
        self.join_pair(member, general(score).as_bytes());
    }

    /// Returns the digest of a value without its key.
    pub fn of_value(entry: EntryRef<'_>) -> Digest {
        let mut digest = Digest::default();
        digest.chain_value(entry);
        digest
    }

    /// The same for a value that is in no keyspace. `expires`: its key has a TTL.
    pub fn of_view(view: View<'_>, expires: bool) -> Digest {
        let mut digest = Digest::default();
        digest.chain_view(view, expires);
        digest
    }

    /// Returns the digest of all databases.
    pub fn of_all(keyspace: &Keyspace) -> Digest {
        let mut all = Digest::default();
        for db in 0..keyspace.databases() {
            if keyspace.len(db) == 0 {
                continue;
            }
            all.chain(&db.to_be_bytes());
            for (_, table) in keyspace.visible_tables(db) {
                table.each(|entry| {
                    let mut digest = Digest::default();
                    digest.chain(entry.key());
                    digest.chain_value(entry);
                    all.join(&digest.0);
                });
            }
        }
        all
    }
}

/// A number with 17 significant digits, as C's `%.17g` has it.
fn general(value: f64) -> String {
    const DIGITS: i32 = 17;
    if !value.is_finite() {
        return format!("{value}");
    }
    let scientific = format!("{:.1$e}", value, DIGITS as usize - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let short = |text: &str| {
        if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text.to_owned()
        }
    };
    if (-4..DIGITS).contains(&exponent) {
        return short(&format!("{:.1$}", value, (DIGITS - 1 - exponent) as usize));
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{}e{sign}{:02}", short(mantissa), exponent.abs())
}

impl std::fmt::Display for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&base16ct::lower::encode_string(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::DbSlot;
    use crate::value::NewEntryValue;

    fn put(keyspace: &mut Keyspace, key: &[u8], value: &[u8], expires: Option<u64>) {
        let hash = keyspace.hash(key);
        keyspace.edit(DbSlot::new(0, 0), hash, key).put(NewEntryValue::string(value), expires);
    }

    #[test]
    fn numbers_are_spelled_as_in_c() {
        // What printf gives.
        let cases = [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (-2.5, "-2.5"),
            (0.1, "0.10000000000000001"),
            (1e15, "1000000000000000"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (123456789012345678.0, "1.2345678901234568e+17"),
            (0.0001, "0.0001"),
            (0.00001234, "1.234e-05"),
            (1.5e300, "1.5000000000000001e+300"),
            (5e-324, "4.9406564584124654e-324"),
            (f64::MAX, "1.7976931348623157e+308"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ];
        for (value, text) in cases {
            assert_eq!(general(value), text);
        }
    }

    #[test]
    fn order_and_secret_do_not_matter_and_content_does() {
        let mut one = Keyspace::new(2, false, [1; 16]);
        let mut other = Keyspace::new(2, false, [2; 16]);
        assert_eq!(Digest::of_all(&one).to_string(), "0".repeat(40));
        put(&mut one, b"a", b"1", None);
        put(&mut one, b"b", b"2", Some(9));
        put(&mut other, b"b", b"2", Some(10));
        put(&mut other, b"a", b"1", None);
        let equal = Digest::of_all(&one);
        assert_eq!(equal, Digest::of_all(&other));
        put(&mut other, b"b", b"2", None);
        assert_ne!(equal, Digest::of_all(&other));
        put(&mut other, b"b", b"2", Some(9));
        other.swap(0, 1, 0);
        assert_ne!(equal, Digest::of_all(&other));
    }
}
