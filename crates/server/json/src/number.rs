//! JSON numbers: their order, their arithmetic and their rounding to narrower types.

use std::cmp::Ordering;

use crate::Error;

/// A number. As in Redis, `1` and `1.0` are different values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Number {
    Integer(i64),
    /// Above `i64::MAX`. It keeps its digits, but arithmetic treats it as a double.
    Unsigned(u64),
    /// Always finite.
    Float(f64),
}

/// An operation of JSON.NUMINCRBY, JSON.NUMMULTBY or JSON.NUMPOWBY.
#[derive(Clone, Copy)]
pub(crate) enum Arithmetic {
    Add,
    Multiply,
    Power,
}

impl Number {
    pub(crate) fn from_u64(value: u64) -> Number {
        i64::try_from(value).map_or(Number::Unsigned(value), Number::Integer)
    }

    pub(crate) fn to_f64(self) -> f64 {
        match self {
            Number::Integer(value) => value as f64,
            Number::Unsigned(value) => value as f64,
            Number::Float(value) => value,
        }
    }

    /// Compares by magnitude, so that `1` equals `1.0`.
    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
            (Number::Unsigned(left), Number::Unsigned(right)) => Some(left.cmp(&right)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    pub(crate) fn apply(self, operation: Arithmetic, operand: Number) -> Result<Number, Error> {
        if let (Number::Integer(left), Number::Integer(right)) = (self, operand) {
            let result = match operation {
                Arithmetic::Add => left.checked_add(right),
                Arithmetic::Multiply => left.checked_mul(right),
                Arithmetic::Power => {
                    u32::try_from(right).ok().and_then(|exponent| left.checked_pow(exponent))
                }
            };
            return result.map(Number::Integer).ok_or(Error::Overflow);
        }
        let (left, right) = (self.to_f64(), operand.to_f64());
        let result = match operation {
            Arithmetic::Add => left + right,
            Arithmetic::Multiply => left * right,
            // The system's `pow` may round differently on a replica.
            Arithmetic::Power => libm::pow(left, right),
        };
        if result.is_finite() { Ok(Number::Float(result)) } else { Err(Error::NotFinite) }
    }
}

/// A floating-point type that the FPHA option of JSON.SET can name.
#[derive(Clone, Copy)]
pub(crate) struct Precision {
    name: &'static str,
    fraction_bits: i32,
    max_exponent: i32,
}

const PRECISIONS: [Precision; 4] = [
    Precision { name: "FP16", fraction_bits: 10, max_exponent: 15 },
    Precision { name: "BF16", fraction_bits: 7, max_exponent: 127 },
    Precision { name: "FP32", fraction_bits: 23, max_exponent: 127 },
    Precision { name: "FP64", fraction_bits: 52, max_exponent: 1023 },
];

impl Precision {
    pub(crate) fn from_name(name: &[u8]) -> Option<Precision> {
        PRECISIONS.into_iter().find(|known| name.eq_ignore_ascii_case(known.name.as_bytes()))
    }

    /// Rounds to this type. The result prints with no more digits than an `f32` needs.
    pub(crate) fn round(self, value: f64) -> Result<f64, Error> {
        if self.fraction_bits == 52 {
            return Ok(value);
        }
        let exponent = libm::ilogb(value).max(1 - self.max_exponent);
        let unit = libm::scalbn(1.0, exponent - self.fraction_bits);
        let rounded = (value / unit).round_ties_even() * unit;
        if libm::ilogb(rounded) > self.max_exponent {
            return Err(Error::OutOfRange(self.name));
        }
        let mut digits = zmij::Buffer::new();
        Ok(digits.format_finite(rounded as f32).parse().expect("a formatted float parses"))
    }
}
