//! The types of a vector's coordinates, and their little-endian encodings.

/// The type of a coordinate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// IEEE 754 single precision.
    Float32,
    /// IEEE 754 double precision.
    Float64,
    /// IEEE 754 half precision.
    Float16,
    /// The upper half of a `Float32`.
    BFloat16,
    /// An integer from -128 to 127.
    Int8,
    /// An integer from 0 to 255.
    Uint8,
}

impl Element {
    /// Returns the bytes of one coordinate.
    pub fn size(self) -> usize {
        match self {
            Element::Float64 => 8,
            Element::Float32 => 4,
            Element::Float16 | Element::BFloat16 => 2,
            Element::Int8 | Element::Uint8 => 1,
        }
    }

    /// Appends the nearest value of this type. An integer saturates. A float that is too large
    /// becomes infinite, so that an index refuses the vector.
    pub fn encode(self, value: f64, out: &mut Vec<u8>) {
        match self {
            Element::Float32 => out.extend((value as f32).to_le_bytes()),
            Element::Float64 => out.extend(value.to_le_bytes()),
            Element::Float16 => out.extend(narrow(value, 10, 15).to_le_bytes()),
            Element::BFloat16 => out.extend(narrow(value, 7, 127).to_le_bytes()),
            Element::Int8 => out.push((value.round() as i8).cast_unsigned()),
            Element::Uint8 => out.push(value.round() as u8),
        }
    }

    pub(crate) fn decode_all(self, bytes: &[u8]) -> Vec<f64> {
        fn each<const N: usize>(bytes: &[u8], decode: impl Fn([u8; N]) -> f64) -> Vec<f64> {
            bytes.as_chunks().0.iter().copied().map(decode).collect()
        }
        match self {
            Element::Float32 => each(bytes, float32),
            Element::Float64 => each(bytes, f64::from_le_bytes),
            Element::Float16 => each(bytes, float16),
            Element::BFloat16 => each(bytes, bfloat16),
            Element::Int8 => each(bytes, int8),
            Element::Uint8 => each(bytes, uint8),
        }
    }
}

/// Rounds to a float of 16 bits, with ties to even. NaN becomes infinite.
fn narrow(value: f64, fraction_bits: i32, max_exponent: i32) -> u16 {
    let exponent = ((value.abs().to_bits() >> 52) as i32 - 1023).max(1 - max_exponent);
    let magnitude = if exponent > max_exponent {
        (2 * max_exponent + 1) << fraction_bits
    } else {
        let unit = f64::from_bits(((1023 + exponent - fraction_bits) as u64) << 52);
        // The leading bit of the significand carries into the exponent.
        let significand = (value.abs() / unit).round_ties_even() as i32;
        ((exponent + max_exponent - 1) << fraction_bits) + significand
    };
    u16::from(value.is_sign_negative()) << 15 | magnitude as u16
}

#[inline(always)]
pub(crate) fn float32(bytes: [u8; 4]) -> f64 {
    f32::from_le_bytes(bytes).into()
}

/// NaN becomes infinite. The function has no branch, so that loops over it are vectorised.
#[inline(always)]
pub(crate) fn float16(bytes: [u8; 2]) -> f64 {
    /// 2 to the power of the difference between the biases of the exponents.
    const REBIAS: f32 = f32::from_bits((127 + 127 - 15) << 23);
    let bits = u32::from(u16::from_le_bytes(bytes));
    let finite = f32::from_bits((bits & 0x8000) << 16 | (bits & 0x7fff) << 13) * REBIAS;
    f64::from(if bits & 0x7c00 == 0x7c00 { f32::INFINITY } else { finite })
}

#[inline(always)]
pub(crate) fn bfloat16(bytes: [u8; 2]) -> f64 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16).into()
}

#[inline(always)]
pub(crate) fn int8(bytes: [u8; 1]) -> f64 {
    i8::from_le_bytes(bytes).into()
}

#[inline(always)]
pub(crate) fn uint8([byte]: [u8; 1]) -> f64 {
    byte.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(element: Element, value: f64) -> f64 {
        let mut bytes = Vec::new();
        element.encode(value, &mut bytes);
        element.decode_all(&bytes)[0]
    }

    #[test]
    fn every_finite_half_encodes_as_itself() {
        for element in [Element::Float16, Element::BFloat16] {
            for bytes in (0..=u16::MAX).map(u16::to_le_bytes) {
                let (value, mut encoded) = (element.decode_all(&bytes)[0], Vec::new());
                element.encode(value, &mut encoded);
                assert!(!value.is_finite() || encoded == bytes, "{element:?} {value}");
            }
        }
    }

    #[test]
    fn values_round_to_the_nearest() {
        assert_eq!(float16([0x00, 0xc4]), -4.0);
        assert_eq!(round_trip(Element::Float16, 2049.0), 2048.0);
        assert_eq!(round_trip(Element::Float16, 2051.0), 2052.0);
        assert_eq!(round_trip(Element::Float16, 65519.0), 65504.0);
        assert_eq!(round_trip(Element::Float16, 65520.0), f64::INFINITY);
        assert_eq!(round_trip(Element::BFloat16, f64::NAN), f64::INFINITY);
        assert_eq!(round_trip(Element::Int8, -300.0), -128.0);
        assert_eq!(round_trip(Element::Uint8, 199.6), 200.0);
    }
}
