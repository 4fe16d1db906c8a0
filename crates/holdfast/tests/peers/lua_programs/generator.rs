//! A grammar of Lua 5.1 programs. In a rule, `$` and a letter stand for another rule.
//!
//! It leaves out what the compatibility page lists, and what Lua does not define: the
//! order of `pairs`, and the length of a table with holes.

use machine::Rng;

/// `$n`: a number.
const NUMBERS: &str = "$N|$N|n|#$s|#$t|- id($n)|($n)|$n + $n|$n - $n|$n * id($n)|$n % $n|\
    $n / id($n)|id($n) ^ $i|-2 ^ 2|2 ^ -1 ^ 2 * 3 / 4|\
    ($b and $n or $n)|'$D' + $n|' 0x1$D ' * $i|'$De1' / $n|math.floor($n)|math.ceil($n)|\
    math.abs($n)|math.sqrt($n)|math.fmod($n, $n)|(math.modf($n))|math.max(real($n), real($n))|\
    math.min(real($n), $i, $N)|math.pow($n, $i)|math.exp($i)|math.log($n)|math.log10($n)|\
    math.sin($i)|math.atan2($i, $i)|math.ldexp($n, $i)|(math.frexp($n))|math.deg($i)|math.huge|\
    math.pi|(tonumber($s) or 0)|(tonumber('$D$D', 16) or 0)|(tonumber('z$D', 36))|\
    select('#', $v)|(($s):byte($p) or 0)|string.len($s)|table.getn($t)|table.maxn($t)|\
    bit.band($w, $w)|bit.bor($w, $w, $w)|bit.bxor($w, $w)|bit.bnot($w)|bit.lshift($w, $i)|\
    bit.rshift($w, $i)|bit.arshift($w, $i)|bit.rol($w, $i)|bit.bswap($w)|bit.tobit($w)|\
    (function(...) return arg.n end)($v)|(function(a, ...) return arg.n + 1 end)($v)|\
    (struct.unpack('>i2', struct.pack('>i2', $i)))|cmsgpack.unpack(cmsgpack.pack($N))";
/// `$N`: a literal number.
const LITERAL_NUMBERS: &str = "0|1|$D|$D$D|$D.$D$D|.$D|$D.|$De$D|$DE-$D|$D.$De+1$D|0x$D$D|0XfF|\
    0x7fffffff|0xffffffff|0x100000000|4294967296|9007199254740993|1e15|1e14|123456789012345678|\
    1e100|1e308|1e309|5e-324|0.1|19.99|00$D|0xffffffffffffffffff";
/// `$i`: a small integer.
const INTEGERS: &str = "0|1|2|3|$D|-1|-2|-1$D|1$D|33";
/// `$p`: a position in a string.
const POSITIONS: &str = "$i|$i|$i|1.5|-2.5|'2'|9999999999|-9999999999|2147483648";
/// `$w`: an operand of the bit library.
const WORDS: &str = "$i|255|0x7fffffff|0xffffffff|4294967296 + $D|-2147483649|1.5|2.5|'7'";
/// `$s`: a string.
const STRINGS: &str = "$S|$S|s|($s .. $s)|($s .. real($n))|(real($n) .. $s)|tostring(real($n))|\
    tostring($b)|type($a)|($s):sub($p)|($s):sub($p, $p)|($s):upper()|($s):lower()|($s):reverse()|\
    ($s):rep($i)|string.char(6$D, 20$D, 0)|(($s):gsub($P, $R))|(($s):gsub($P, $R, $i))|\
    (($s):match($P) or '') .. ''|string.format('%d %5d %-5d %05d', $i, $i, $i, $i)|\
    string.format('%$F', real($n))|string.format('%x %o %X %c', 1$D, $D, 25$D, 7$D)|\
    string.format('%q', $s)|string.format('%10s%-4s%.2s', s, 'a', s)|string.format('%d', $D.$D)|\
    table.concat($t, $s)|table.concat($t, ',', $i, $i)|bit.tohex($w)|bit.tohex($w, $i)|\
    redis.sha1hex($s)|cjson.encode($t)|cjson.encode($s)|cjson.encode({k = $i})|cmsgpack.pack($t)|\
    cmsgpack.pack($s, $i)|struct.pack('<I4d', $D, $N)|(select(2, pcall(error, $s, 0)))";
/// `$S`: a literal string.
const LITERAL_STRINGS: &str = "''|'$c'|'$c$c$c'|\"$c$c\"|'$D$D'|' $D.5 '|'0x$D'|'1e$D'|[[$l$l]]|\
    [==[$l]]$l]==]|[[\n$l]]|[[\r\n$l]]";
/// `$c`: part of a quoted string.
const CHARACTERS: &str = "a|b|Z| |$D|%|.|\\n|\\t|\\a|\\b|\\f|\\r|\\v|\\\\|\\'|\\\"|\\0|\\0$D|\\233|\
    \\1$D$D|\\u|\\x41|\\z |\\u{41}|\\q|\\\n|\\\r\n|\0|\u{e9}|\u{1}|--|[[|{|`";
/// `$l`: part of a long string.
const LONG_CHARACTERS: &str = "a|$D|\\n|\\|'|\"|\n|\r|\r\n|\n\r|\0|\u{e9}|--|] ";
/// `$P`: a pattern.
const PATTERNS: &str = "'$q'|'$q$q'|'^$q'|'$q$$'|'($q)'|'($q)($q)'|'()$q'|'%f[%w]%w+'|'%b()'|''";
/// `$q`: part of a pattern.
const PATTERN_ITEMS: &str =
    "l|o|.|.-|.*|%a+|%d*|%s?|%w|%p|%u|%l+|%x|%c|%z|%S+|%W|[a-l]|[^%s,]+|[%d.]|%.|%%";
/// `$R`: a replacement.
const REPLACEMENTS: &str = "'x'|''|'%0%0'|'<%1>'|'%%'|7|{l = 'L', o = false}|string.upper|\
    function(...) return arg.n end|function() end";
/// `$F`: a conversion of a number.
const CONVERSIONS: &str = "f|.$Df|1$D.2f|g|.14g|.17g|e|.3E|+.1f|#.0f| g|G|s";
/// `$t`: a sequence.
const TABLES: &str = "t|{}|{$i, $i, $i}|{$N; $S,}|{$i, x = 1, [2] = $i}|{($s):byte(1, 3)}|\
    {unpack($t)}|cjson.decode('[1,$D.5,\"a\"]')|cmsgpack.unpack(cmsgpack.pack($t))|\
    setmetatable({$i}, {__len = function() return 9 end})";
/// `$b`: a boolean.
const BOOLEANS: &str = "true|false|(not $a)|($n < $n)|($n >= $n)|($n == $n)|($s == $s)|\
    ($a ~= $a)|($b and $b)|($b or $b)|rawequal($s, $s)|('a$D' < 'a$D')|(pcall(function() $x end))";
/// `$a`: any one value.
const ANY: &str = "($n)|($s)|$b|nil|(...)|(select($D + 1, ...))|($t)[$i]";
/// `$v`: any number of values.
const VALUES: &str = "$n|$s|$t|$a, $a|$a, $v|...|nil, nil|unpack($t)|unpack($t, $i, $i)|\
    select($i, $a, $v)|($s):find($P)|($s):find($P, $p)|($s):find($s, $p, true)|($s):match($P, $p)|\
    ($s):gsub($P, $R)|($s):byte($p, $p)|math.modf($n)|pcall(function() end)|\
    pcall(function(...) return ... end, $a, $v)|(function(...) return arg end)($v)|\
    (function(...) return arg, ... end)($v)|(function(...) return unpack(arg, 1, arg.n) end)($v)|\
    (function(arg, ...) return arg end)($v)|(function(...) local arg = 5 return arg end)($v)|\
    (function(...) return (function() return arg.n end)() end)($v)|\
    xpcall(function() error({$i}) end, function(e) return e[1], 2 end)|\
    coroutine.wrap(function(...) coroutine.yield(...) end)($v)|assert($i, $v)|next({$a})|\
    loadstring('return ...')($v)|tonumber($a)|tonumber($s, 1$D)|rawget($t, $i)";
/// `$x`: a statement.
const STATEMENTS: &str = "n = $n|s = $s|t = $t|local n = $n|local s, n = $s, $n|n, s = $n, $s|\
    if $b then $x else $x end|if $b then $x elseif $b then $x end|do $x; end|\
    for i = $i, $i do n = n + i end|for i = $i, $i, -0.5 do n = n * 2 + i end|\
    for i = '1', $D do local i = i * 2 n = n + i end|for i, v in ipairs($t) do s = s .. i .. v end|\
    for a, b in ($s):gmatch($P) do s = a .. #s .. tostring(b) end|\
    local k = 0 while k < $D do k = k + 1 if $b then break end end n = k|\
    local k = 0 repeat local done = k > $D k = k + 1 until done n = k|table.insert(t, $i)|\
    table.insert(t, 1, $i)|n = table.remove(t) or 0|n = table.remove(t, $i) or 0|\
    t = {$i, $i, $i, $i} table.sort(t)|\
    t = {$i, $i, $i} table.sort(t, function(a, b) return a > b end)|\
    local continue, type, export, typeof = $i, type, $i, 1 n = continue + export|--[[$l]] $x|\
    --[==[\n]]]==] $x|-- $D\0 \u{e9}\n$x|-- \r$x|local function f(...) n = arg.n end f($v)|\
    local o = {} function o:m(...) n = arg.n + #self end o:m($v)|\
    local fs = {} for i = 1, 3 do fs[i] = function() return i end end n = fs[2]()|\
    local m = setmetatable({}, {__index = function(_, k) return k end, \
    __add = function() return 1 end, __concat = function() return 'c' end, \
    __call = function(_, a) return a end}) n, s = m[$i] + m + m($i), m .. s";
/// `$D`: a digit.
const DIGITS: &str = "0|1|2|3|4|5|6|7|8|9";

/// Below this depth only the first alternative of a recursive rule is taken, which ends it.
const MAX_DEPTH: u32 = 4;

pub(super) struct Generator {
    random: Rng,
    text: Vec<u8>,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Generator { random: Rng::new(seed), text: Vec::new() }
    }

    /// The body of a function with `...`. It may use the variables of the harness.
    pub(super) fn program(mut self) -> Vec<u8> {
        self.choose("return $v|return $n, $s|$x return n, s, t|$x $x return n, s, t, $v", 0);
        self.text
    }

    fn choose(&mut self, rule: &str, depth: u32) {
        let alternatives: Vec<&str> = rule.split('|').collect();
        let drawn = self.random.below(alternatives.len() as u64) as usize;
        self.expand(alternatives[drawn], depth);
    }

    fn expand(&mut self, alternative: &str, depth: u32) {
        let mut bytes = alternative.bytes();
        while let Some(byte) = bytes.next() {
            let name = if byte == b'$' { bytes.next() } else { None };
            match name.and_then(rule) {
                None => self.text.push(byte),
                Some((rule, true)) if depth >= MAX_DEPTH => {
                    self.expand(rule.split('|').next().unwrap_or(rule), depth);
                }
                Some((rule, _)) => self.choose(rule, depth + 1),
            }
        }
    }
}

/// The rule of a letter, and whether it is recursive.
fn rule(name: u8) -> Option<(&'static str, bool)> {
    let text = match name {
        b'n' => NUMBERS,
        b's' => STRINGS,
        b't' => TABLES,
        b'b' => BOOLEANS,
        b'a' => ANY,
        b'v' => VALUES,
        b'x' => STATEMENTS,
        b'N' => LITERAL_NUMBERS,
        b'S' => LITERAL_STRINGS,
        b'i' => INTEGERS,
        b'p' => POSITIONS,
        b'w' => WORDS,
        b'c' => CHARACTERS,
        b'l' => LONG_CHARACTERS,
        b'P' => PATTERNS,
        b'q' => PATTERN_ITEMS,
        b'R' => REPLACEMENTS,
        b'F' => CONVERSIONS,
        b'D' => DIGITS,
        _ => return None,
    };
    Some((text, b"nstbavx".contains(&name)))
}
