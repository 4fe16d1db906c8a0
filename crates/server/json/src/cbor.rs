//! Decodes CBOR (RFC 8949) with typed arrays (RFC 8746), in which Redis 8.8 saves documents.
//!
//! Anything that JSON cannot hold, and any other tag, is refused rather than guessed at.

use crate::Error;
use crate::limits::MAX_STORED_DEPTH;
use crate::number::Number;
use crate::value::builder::Builder;
use crate::value::{Value, packed};

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;

const FALSE: u8 = 0xf4;
const TRUE: u8 = 0xf5;
const NULL: u8 = 0xf6;
const FLOAT16: u8 = 0xf9;
const FLOAT64: u8 = 0xfb;

pub(crate) fn decode(bytes: &[u8]) -> Result<Value, Error> {
    let mut decoder = Decoder { input: bytes, builder: Builder::new(bytes.len()) };
    decoder.value(0).map_err(Error::InvalidBinary)?;
    if !decoder.input.is_empty() {
        return Err(Error::InvalidBinary("bytes follow the document"));
    }
    Ok(decoder.builder.finish())
}

struct Decoder<'i> {
    input: &'i [u8],
    builder: Builder,
}

impl<'i> Decoder<'i> {
    fn value(&mut self, depth: usize) -> Result<(), &'static str> {
        let (initial, argument) = self.head()?;
        match (initial >> 5, initial) {
            (ARRAY | MAP | TAG, _) if depth == MAX_STORED_DEPTH => {
                return Err("it is nested too deeply");
            }
            (UNSIGNED, _) => self.builder.number(Number::from_u64(argument)),
            (NEGATIVE, _) => self.builder.number(match i64::try_from(argument) {
                Ok(magnitude) => Number::Integer(-1 - magnitude),
                Err(_) => Number::Float(-1.0 - argument as f64),
            }),
            (TEXT, _) => {
                let text = str::from_utf8(self.take(argument)?).or(Err("a string is not UTF-8"))?;
                self.builder.string(text, false);
            }
            (ARRAY, _) => {
                let mut array = self.builder.open(packed::ARRAY);
                for _ in 0..argument {
                    self.value(depth + 1)?;
                    self.builder.add(&mut array);
                }
                self.builder.close(array);
            }
            (MAP, _) => self.object(argument, depth)?,
            (TAG, _) => self.typed_array(argument)?,
            (_, FALSE | TRUE) => self.builder.boolean(initial == TRUE),
            (_, NULL) => self.builder.null(),
            (_, FLOAT16..=FLOAT64) => {
                self.builder.number(float(argument, 2 << (initial - FLOAT16))?);
            }
            _ => return Err("a value has a type that JSON lacks"),
        }
        Ok(())
    }

    fn object(&mut self, members: u64, depth: usize) -> Result<(), &'static str> {
        let mut object = self.builder.open(packed::OBJECT);
        for _ in 0..members {
            if self.input.first().is_some_and(|initial| initial >> 5 != TEXT) {
                return Err("a name is not a string");
            }
            let position = self.builder.position();
            self.value(depth + 1)?;
            self.builder.add_name(&mut object, position);
            self.value(depth + 1)?;
            self.builder.add(&mut object);
        }
        self.builder.close(object);
        Ok(())
    }

    /// The bits of the tag are `010`, float, signed, little-endian, and two for the width.
    fn typed_array(&mut self, tag: u64) -> Result<(), &'static str> {
        // 76 is reserved, and 83 and 87 have floats of 128 bits.
        if !matches!(tag, 64..=75 | 77..=82 | 84..=86) {
            return Err("a value has an unknown tag");
        }
        let (is_float, is_signed, is_little_endian) = (tag & 16 != 0, tag & 8 != 0, tag & 4 != 0);
        let width = 1 << ((tag & 3) + u64::from(is_float));
        let (initial, len) = self.head()?;
        if initial >> 5 != BYTES || !len.is_multiple_of(width as u64) {
            return Err("a typed array is malformed");
        }
        let mut array = self.builder.open(packed::ARRAY);
        for element in self.take(len)?.chunks_exact(width) {
            let unused_bits = 64 - 8 * width;
            let mut bits = big_endian(element);
            if is_little_endian {
                bits = bits.swap_bytes() >> unused_bits;
            }
            self.builder.number(if is_float {
                float(bits, width)?
            } else if is_signed {
                Number::Integer((bits << unused_bits).cast_signed() >> unused_bits)
            } else {
                Number::from_u64(bits)
            });
            self.builder.add(&mut array);
        }
        self.builder.close(array);
        Ok(())
    }

    /// Reads the initial byte of a value, and the number that it or the next bytes hold.
    fn head(&mut self) -> Result<(u8, u64), &'static str> {
        let initial = self.take(1)?[0];
        match initial % 32 {
            small @ ..24 => Ok((initial, small.into())),
            width @ 24..28 => Ok((initial, big_endian(self.take(1 << (width - 24))?))),
            _ => Err("a value has no definite length"),
        }
    }

    fn take(&mut self, len: u64) -> Result<&'i [u8], &'static str> {
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        self.input.split_off(..len).ok_or("it is truncated")
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))
}

/// Widens a float of `width` bytes exactly.
fn float(bits: u64, width: usize) -> Result<Number, &'static str> {
    let value = match width {
        2 => {
            let (exponent, fraction) = ((bits >> 10 & 31) as i32, (bits & 1023) as f64);
            let magnitude = match exponent {
                0 => libm::scalbn(fraction, -24),
                31 => f64::INFINITY,
                _ => libm::scalbn(1024.0 + fraction, exponent - 25),
            };
            if bits >> 15 == 0 { magnitude } else { -magnitude }
        }
        4 => f32::from_bits(bits as u32).into(),
        _ => f64::from_bits(bits),
    };
    if value.is_finite() { Ok(Number::Float(value)) } else { Err("a number is not finite") }
}
