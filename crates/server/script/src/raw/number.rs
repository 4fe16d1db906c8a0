//! Formats numbers as Lua 5.1 does, with `%.14g`. Luau prints the shortest round-trip form, so `0.1
//! + 0.2` would become `0.30000000000000004`.
//!
//! Luau has no option for this, but formats all numbers through one C++ function, `luai_num2str`,
//! which this file defines. `native/luau.rs` omits the source file with Luau's own definition,
//! which also has `luai_int2str`.

use std::ffi::c_char;
use std::fmt;
use std::io::Write;

/// What `%.17g` takes at most: a sign, 17 digits, a point, and an exponent such as `e-308`.
const LEN_MAX: usize = 24;

/// The digits that Lua 5.1 writes.
const PRECISION: usize = 14;

/// Appends a number as C's `%.*g` writes it, with 1 to 17 digits.
pub(crate) fn write(number: f64, precision: usize, out: &mut Vec<u8>) {
    let mut text = [0; LEN_MAX];
    let len = render(number, precision, &mut text);
    out.extend_from_slice(&text[..len]);
}

/// Formats a number at the start of `out` and returns the length.
fn render(number: f64, precision: usize, out: &mut [u8; LEN_MAX]) -> usize {
    debug_assert!((1..=17).contains(&precision));
    let sign = usize::from(number.is_sign_negative());
    out[0] = b'-';
    let rest = &mut out[sign..];
    let special = match number {
        _ if number.is_nan() => b"nan",
        _ if number.is_infinite() => b"inf",
        _ => return sign + finite(number.abs(), precision, rest),
    };
    rest[..3].copy_from_slice(special);
    sign + 3
}

/// Formats a finite, non-negative number.
fn finite(number: f64, precision: usize, out: &mut [u8]) -> usize {
    // Most numbers in scripts are integers, which need no rounding.
    if number < 1e14 && precision >= PRECISION && number.trunc() == number {
        return whole(number as u64, out);
    }
    let mut text = [0; LEN_MAX];
    // If the shortest round-trip digits fit the precision, they equal the rounded digits, which are
    // slower to compute. That does not hold for subnormal numbers.
    let (mut count, mut exponent) = digits(format_args!("{number:e}"), &mut text);
    if count > precision.min(15) || precision > 15 || number.is_subnormal() {
        (count, exponent) = digits(format_args!("{number:.*e}", precision - 1), &mut text);
    }
    let digits = &text[..count];
    if exponent < -4 || exponent >= precision as i32 {
        scientific(digits, exponent, out)
    } else {
        positional(digits, exponent, out)
    }
}

/// Extracts the digits of a number such as `1.50e-7` into `text`, without trailing zeros. Returns
/// their count and the exponent.
fn digits(number: fmt::Arguments, text: &mut [u8; LEN_MAX]) -> (usize, i32) {
    let mut free = &mut text[..];
    free.write_fmt(number).expect("17 digits and an exponent fit");
    let len = LEN_MAX - free.len();
    let mark = text[..len].iter().rposition(|&byte| byte == b'e').expect("scientific");
    let exponent = std::str::from_utf8(&text[mark + 1..len]).expect("ASCII").parse();
    text.copy_within(2..mark.max(2), 1);
    let digits = &text[..(mark - 1).max(1)];
    let count = digits.iter().rposition(|&digit| digit != b'0').map_or(1, |last| last + 1);
    (count, exponent.expect("an exponent of three digits"))
}

fn whole(mut number: u64, out: &mut [u8]) -> usize {
    let len = number.checked_ilog10().map_or(1, |log| log as usize + 1);
    for digit in out[..len].iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    len
}

/// `1.5e+20`: an exponent has a sign and two digits or more.
fn scientific(digits: &[u8], exponent: i32, out: &mut [u8]) -> usize {
    let room = out.len();
    let mut free = &mut out[..];
    let fits = "a number's digits and exponent fit";
    free.write_all(&digits[..1]).expect(fits);
    if digits.len() > 1 {
        free.write_all(b".").and_then(|()| free.write_all(&digits[1..])).expect(fits);
    }
    write!(free, "e{exponent:+03}").expect(fits);
    room - free.len()
}

/// `150`, `1.5` or `0.00015`.
fn positional(digits: &[u8], exponent: i32, out: &mut [u8]) -> usize {
    let count = digits.len();
    let Ok(before) = usize::try_from(exponent + 1) else {
        return fraction(digits, exponent, out);
    };
    if before == 0 {
        return fraction(digits, exponent, out);
    }
    if count <= before {
        out[..count].copy_from_slice(digits);
        out[count..before].fill(b'0');
        return before;
    }
    out[..before].copy_from_slice(&digits[..before]);
    out[before] = b'.';
    out[before + 1..=count].copy_from_slice(&digits[before..]);
    count + 1
}

/// Formats a number below one, with zeros after the decimal point.
fn fraction(digits: &[u8], exponent: i32, out: &mut [u8]) -> usize {
    let start = exponent.unsigned_abs() as usize + 1;
    out[..start].fill(b'0');
    out[1] = b'.';
    out[start..start + digits.len()].copy_from_slice(digits);
    start + digits.len()
}

/// Luau's `char* luai_num2str(char* buf, double n)`: writes a number and gives the text's end.
///
/// # Safety
///
/// The buffer has 48 bytes (`LUAI_MAXNUM2STR`).
#[unsafe(export_name = "_Z12luai_num2strPcd")]
unsafe extern "C" fn luai_num2str(buffer: *mut c_char, number: f64) -> *mut c_char {
    let mut text = [0; LEN_MAX];
    let len = render(number, PRECISION, &mut text);
    // SAFETY: `render` gives at most `LEN_MAX` bytes, half of what the buffer has.
    unsafe { put(buffer, &text[..len]) }
}

/// Luau's `char* luai_int2str(char* buf, int64_t n)`, for a type that scripts never see.
///
/// # Safety
///
/// The buffer has 48 bytes (`LUAI_MAXNUM2STR`).
#[cfg_attr(target_vendor = "apple", unsafe(export_name = "_Z12luai_int2strPcx"))]
#[cfg_attr(not(target_vendor = "apple"), unsafe(export_name = "_Z12luai_int2strPcl"))]
unsafe extern "C" fn luai_int2str(buffer: *mut c_char, number: i64) -> *mut c_char {
    let mut text = [0; LEN_MAX];
    text[0] = b'-';
    let sign = usize::from(number < 0);
    let len = sign + whole(number.unsigned_abs(), &mut text[sign..]);
    // SAFETY: a sign and 19 digits are less than half of what the buffer has.
    unsafe { put(buffer, &text[..len]) }
}

/// # Safety
///
/// The buffer has room for the text and a zero byte behind it.
unsafe fn put(buffer: *mut c_char, text: &[u8]) -> *mut c_char {
    // SAFETY: the buffer has room, and `text` is a Rust local, which cannot overlap it.
    unsafe {
        buffer.cast::<u8>().copy_from_nonoverlapping(text.as_ptr(), text.len());
        let end = buffer.add(text.len());
        end.write(0);
        end
    }
}

#[cfg(test)]
mod tests {
    use super::{LEN_MAX, PRECISION, write};

    /// A number as scripts see it in text.
    fn format(number: f64) -> String {
        let mut text = Vec::with_capacity(LEN_MAX);
        write(number, PRECISION, &mut text);
        String::from_utf8(text).expect("digits are ASCII")
    }

    /// Whether the VM writes numbers in the same way.
    fn in_use() -> bool {
        let lua = Lua::new();
        let text = lua.coerce_string(Value::Number(1.0 / 3.0));
        matches!(text, Ok(Some(text)) if text.as_bytes() == *b"0.33333333333333")
    }
    use mlua::{Lua, Value};

    /// What Python's `'%.14g' % x` gives.
    const CASES: &str = "
        -5333278.326382778=-5333278.3263828 -518033251607.11066=-518033251607.11 4.8=4.8
        9037724416630.443=9037724416630.4 -44.1=-44.1 2481.327949=2481.327949
        38098731.42719558=38098731.427196 -6974032337671.987=-6974032337672
        9729341620023.72=9729341620023.7 38411353.76906186=38411353.769062 0.30000000000000004=0.3
        99999999999999.5=1e+14 -5.63584450360641=-5.6358445036064
        0.0768385654396434=0.076838565439643 75.09556236617765=75.095562366178 0.0001=0.0001
        9.999999999999999e-05=0.0001 -99618.34=-99618.34 1=1 123456789012.375=123456789012.38
        -817978.89=-817978.89 91=91 3.14159265358979=3.1415926535898
        5957.462423931322=5957.4624239313 0.00012345=0.00012345 1234567890123.75=1234567890123.8
        -838837.3975997227=-838837.39759972 123456789012.125=123456789012.12 612157.17=612157.17
        -305989.4886230987=-305989.4886231 5e-324=4.9406564584125e-324
        1558924614354.3623=1558924614354.4 4.5=4.5 -319.75527561760896=-319.75527561761 1e-10=1e-10
        900447899365.3169=900447899365.32 5438.7582=5438.7582 89233.069=89233.069
        -7543155.384756101=-7543155.3847561 -0.009489982266677086=-0.0094899822666771 -0=-0
        -12345678901234.5=-12345678901234 -0.0006981581884177821=-0.00069815818841778 100=100
        12345678901235.5=12345678901236 1e+22=1e+22 2.5=2.5 -553916.653794=-553916.653794
        0.99999999999999=0.99999999999999 -792925812579.3514=-792925812579.35 1e+100=1e+100
        1887397542.1003685=1887397542.1004 -0.07413195559626316=-0.074131955596263 0=0 0.5=0.5
        0.0006621871231365726=0.00066218712313657 5621.888188=5621.888188 0.271684=0.271684
        969852.1=969852.1 0.6799355610250828=0.67993556102508 1700000000.123456=1700000000.1235
        99999999999999=99999999999999 3.52774=3.52774 1000000000000000=1e+15
        89789751713.88672=89789751713.887 6.438495732194298=6.4384957321943
        0.3333333333333333=0.33333333333333 6.13=6.13 1e+21=1e+21 0.999999999999999=1
        402984042608.8478=402984042608.85 -6.066=-6.066 778.022009=778.022009
        0.024301399287089676=0.02430139928709 2045583.7792401654=2045583.7792402 -7368=-7368
        38.504=38.504 9.99999999999999e-05=0.0001 1234567890123.25=1234567890123.2
        0.6666666666666666=0.66666666666667 986205.4434094279=986205.44340943
        -95380855.79095037=-95380855.79095 4332555887966.072=4332555887966.1
        -138956697.8218486=-138956697.82185 1e+23=1e+23 12345678901234.5=12345678901234
        -2614928542.1054926=-2614928542.1055 55.81098=55.81098 -0.94204=-0.94204 1e-05=1e-05
        100000000000000=1e+14 0.1=0.1 -0.0019911473896730226=-0.001991147389673
        -7952408045.495558=-7952408045.4956 -2042046.4290753459=-2042046.4290753
        -0.3920979076870301=-0.39209790768703 -28907178091.930798=-28907178091.931
        99999.99999999999=100000 4294967296=4294967296 0.599287=0.599287 1e+16=1e+16
        -708647215.0840389=-708647215.08404 -9449.023=-9449.023 -27649508198197.89=-27649508198198
        0.37=0.37 -44315.78709722057=-44315.787097221 4.23=4.23 268.81915706780177=268.8191570678
        61713.15=61713.15 -5.591=-5.591 -1.7976931348623157e+308=-1.7976931348623e+308
        1.9015657400796622e-144=1.9015657400797e-144 -6.505141861548772e-162=-6.5051418615488e-162
        -8.441872792105456e-239=-8.4418727921055e-239 2.233386999150174e-232=2.2333869991502e-232
        3.422978398947072e+302=3.4229783989471e+302 -1.989032661366619e+244=-1.9890326613666e+244
        7.370437700706684e+208=7.3704377007067e+208 1.5450754142984396e-188=1.5450754142984e-188
        -1.5432835417340557e+88=-1.5432835417341e+88 -9.973130378568733e-246=-9.9731303785687e-246
        6.294675241195386e-44=6.2946752411954e-44 -1.7163996725272777e-258=-1.7163996725273e-258
        5.937839516431886e-07=5.9378395164319e-07 7.761117632285041e+178=7.761117632285e+178
        -2.72491267476498e-229=-2.724912674765e-229 -6.974701354411442e-06=-6.9747013544114e-06
        7.667676528830249e+17=7.6676765288302e+17 3.5240016489900274e-08=3.52400164899e-08
        -3.0536383926309363e-84=-3.0536383926309e-84 -5.795503248498993e-228=-5.795503248499e-228
        1.7976931348623157e+308=1.7976931348623e+308 -1.9837344250050814e+226=-1.9837344250051e+226
        6.387016158513563e-12=6.3870161585136e-12
    ";

    #[test]
    fn digits_are_those_of_c() {
        for case in CASES.split_whitespace() {
            let (number, text) = case.split_once('=').expect("a number and its text");
            assert_eq!(format(number.parse().expect("a number")), text, "{number}");
        }
    }

    #[test]
    fn nan_keeps_its_sign() {
        let texts = [f64::NAN, -f64::NAN, f64::INFINITY, -f64::INFINITY].map(format);
        assert_eq!(texts, ["nan", "-nan", "inf", "-inf"]);
    }

    #[test]
    fn precision_is_what_is_asked_for() {
        let text = |number, precision| {
            let mut out = vec![];
            write(number, precision, &mut out);
            String::from_utf8(out).expect("ASCII")
        };
        assert_eq!(
            [1, 3, 17].map(|precision| text(0.1, precision)),
            ["0.1", "0.1", "0.10000000000000001"]
        );
        assert_eq!(
            [1, 3, 17].map(|precision| text(1255.0, precision)),
            ["1e+03", "1.26e+03", "1255"]
        );
        assert_eq!(text(-0.000_123_456_789_012_345_67, 17), "-0.00012345678901234567");
    }

    #[test]
    fn the_machine_writes_numbers_as_we_do() {
        assert!(in_use());
        let lua = Lua::new();
        let text: String =
            lua.load("return 0.1 + 0.2 .. ' ' .. tostring(2 ^ 63)").eval().expect("runs");
        assert_eq!(text, "0.3 9.2233720368548e+18");
        let text = lua.coerce_string(Value::Number(1e15 / 3.0)).expect("there is memory");
        assert_eq!(text.expect("a number has a text"), "3.3333333333333e+14");
    }
}
