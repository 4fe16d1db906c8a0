//! Random command lines, valid and invalid, generated from templates.

use store::random::Random;

/// Every key that the scripts write.
pub(super) const KEYS: [&str; 6] = ["a", "b", "c", "d", "y", "z"];

pub(super) struct Script(Random);

impl Script {
    pub(super) fn lines(seed: u64, count: usize, line: fn(&mut Script) -> String) -> Vec<String> {
        let mut script = Script(Random::new(seed));
        (0..count).map(|_| line(&mut script)).collect()
    }

    pub(super) fn redis_bitmap(&mut self) -> String {
        self.one_of(&[
            "$bitmap",
            "$bitmap",
            "$bitmap",
            "bitop diff|diff1|andor|one $key $key $key*",
            "bitcount $key $index $index bit|BYTE|x|",
        ])
    }

    pub(super) fn valkey_bitmap(&mut self) -> String {
        self.one_of(&["$bitmap", "$bitmap", "$bitmap", "bitcount $key $index"])
    }

    pub(super) fn hyperloglog(&mut self) -> String {
        self.one_of(&[
            "pfadd $key $word*",
            "pfadd $key $words",
            "pfadd $key $words $words $words",
            "pfadd $key $words $words $words $words $words $words",
            "pfcount $key $key*",
            "pfcount $key",
            "pfmerge $key $key*",
            "get $key",
            "get $key",
            "pfdebug encoding|decode|decode|decode|encoding|x $key",
            "$rare_hyperloglog",
        ])
    }

    /// Redis's searches miss members from or on the edges of the grid, and beyond a pole. So key
    /// `e` is never searched, and `tests/main/geo.rs` compares such searches with a model.
    pub(super) fn geo(&mut self) -> String {
        self.one_of(&[
            "geoadd a|b nx|xx|ch||| $place $place*",
            "geoadd a $place $place $place",
            "geoadd e $edge $member",
            "geopos|geohash $key|e $member*",
            "geodist $key|e $member $member $unit|",
            "georadius|georadius_ro $key $point $length $unit $output*",
            "georadiusbymember|georadiusbymember_ro $key $member $length $unit $output*",
            "georadius a $point $length km $limit* store|storedist c|d",
            "geosearch $key $from $by $output*",
            "geosearch a $from $by $limit $output*",
            "geosearch a $from|$by $from|$by|asc $from|$by|asc $output*",
            "geosearchstore c|d $key $from $by $limit* storedist|withdist|||",
            "zrange c|d 0 -1 withscores",
        ])
    }

    pub(super) fn polygon(&mut self) -> String {
        self.one_of(&[
            "geoadd a $place $place $place",
            "geosearch a|b bypolygon 3|3|3|3|2|4|x $point $point $point $output*",
            "geosearch a bypolygon 5 $near $near $near $near $near $output*",
            "geosearchstore c|d a|a|b bypolygon 4 $near $near $near $near $limit* storedist|",
        ])
    }

    pub(super) fn redis_additions(&mut self) -> String {
        self.one_of(&[
            "set $key $value",
            "set $key $value nx|||||| ifeq|ifne $value get|xx|keepttl|$time||",
            "set $key $value ifdeq|ifdne F7042BE43FB80714|f7042be43fb80714|0000000000000000|abc",
            "delex $key|y ifeq|ifne|ifdeq|ifdne|x| $value|f7042be43fb80714|",
            "digest $key|y",
            "setrange $key 300|5000|70000 x",
            "increx $key|y $increx*",
            "increx $key $increx $increx $increx",
            "increx $key byfloat $float lbound|ubound $float saturate|",
            "get|pexpiretime $key",
            "zadd y|z 1|2.5|inf m|n|o|p",
            "zunion|zinter 2 y z $weights| aggregate count|sum withscores",
            "zunionstore|zinterstore z 2 y y|z $weights| aggregate count",
            "lcs $key|y z",
        ])
    }

    pub(super) fn valkey_additions(&mut self) -> String {
        self.one_of(&[
            "set $key $value ifeq $value get|keepttl|$time|",
            "delifeq $key|z $value",
            "msetex 2|2|2|2|1|0|3|x $key $value $key $value nx|xx|||| keepttl|$time|get||",
            "get|pexpiretime $key",
            "zadd z 1|2 m|n|o",
            "hset h f|g|i 1|2",
            "hscan|zscan|sscan h|z 0 novalues|noscores|",
            "scan 0 novalues|noscores",
        ])
    }

    /// Expands a random template. In each word, `|` separates alternatives, `$` starts the name of
    /// a rule, and a final `*` repeats it up to three times.
    fn one_of(&mut self, templates: &[&str]) -> String {
        let mut words = Vec::new();
        for word in self.pick(templates).split(' ') {
            let word = self.pick(&word.split('|').collect::<Vec<_>>());
            match word.strip_prefix('$').map(|rule| (rule, rule.strip_suffix('*'))) {
                None => words.push(word.to_owned()),
                Some((rule, None)) => words.push(self.rule(rule)),
                Some((_, Some(rule))) => {
                    words.extend((0..self.0.below(4)).map(|_| self.rule(rule)))
                }
            }
        }
        words.retain(|word| !word.is_empty());
        words.join(" ")
    }

    fn pick<'a>(&mut self, all: &[&'a str]) -> &'a str {
        all[self.0.below(all.len() as u64) as usize]
    }

    fn rule(&mut self, name: &str) -> String {
        let mut between = |low: f64, high: f64| {
            (low + (high - low) * self.0.below(1 << 30) as f64 / f64::from(1 << 30)).to_string()
        };
        match name {
            "near" => format!("{} {}", between(12.0, 14.0), between(37.0, 39.0)),
            "anywhere" => format!("{} {}", between(-180.0, 180.0), between(-40.0, 40.0)),
            "fraction" => between(0.0, 300.0),
            "small" => self.0.below(200).to_string(),
            "negative" => format!("-{}", 1 + self.0.below(200)),
            "page_edge" => (65_520 * 8 - 70 + self.0.below(140)).to_string(),
            "any" => (self.0.number() as i64 >> self.0.below(64)).to_string(),
            "width" => format!("{}{}", self.pick(&["i", "u"]), 1 + self.0.below(64)),
            "member" => format!("m{}", self.0.below(400)),
            "word" => self.0.number().to_string()[self.0.below(12) as usize..].to_owned(),
            "words" => (0..40).map(|_| self.rule("word")).collect::<Vec<_>>().join(" "),
            _ => self.one_of(templates(name)),
        }
    }
}

fn templates(rule: &str) -> &'static [&'static str] {
    match rule {
        "key" => &["a|b|c|d"],
        "bitmap" => &[
            "setbit $key $offset 0|1|1|1|1|2",
            "getbit $key|z $offset",
            "bitcount $key|z",
            "bitpos $key|z 0|1|0|1|2 $index| $index| bit|byte||",
            "bitop and|or|xor|not|x $key $key $key*",
            "bitfield $key|z $field*",
            "bitfield $key $field $field",
            "bitfield_ro $key $field",
            "get|del|del $key",
            "set $key 12345|text|$word",
            "zadd z 1 m",
        ],
        "offset" => &["$small|$small|$small|$small|$page_edge|32767|32768|#3|-1|4294967296"],
        "index" => &["$small|$negative|0|1|-1|-2|$page_edge|65520|$any"],
        "field" => &[
            "get $width $offset",
            "set|incrby $width $offset $any|$small|$negative|-9223372036854775808",
            "overflow wrap|sat|fail set|incrby $width $offset $any|$small|-9223372036854775808",
        ],
        "rare_hyperloglog" => {
            &["del $key $key", "del a b c d", "pfdebug getreg|todense $key", "$other"]
        }
        "other" => &["set y text|1", "zadd z 1 m", "pfadd|pfcount y|z", "pfmerge a y|z"],
        "place" => &["$point $member"],
        "remote" => &["-180|179.9|0|181 -85.05112878|85|81|0|70|x"],
        "point" => &["$near", "$near", "$near", "$anywhere", "$shared", "$remote|$near|$near"],
        "shared" => &["13|13.5 38|38.5"],
        "edge" => &["180|-180|179.9|0|0|181 85.05112878|-85.05112878|81|0|70|x"],
        "length" => &["$fraction|$fraction|$fraction|0|5000|20000|1e9|-1"],
        "unit" => &["km|km|km|km|KM|m|ft|mi|mi|x"],
        "from" => &["frommember $member", "fromlonlat $point"],
        "by" => &["byradius $length $unit", "bybox $length $length $unit"],
        "limit" => &["asc|desc", "count 1|3|10|50|100|0 any|||"],
        "output" => &["$limit|$limit|withdist|withdist|withhash|withcoord"],
        "value" => &["v|v|w|1|7|-3|2.50|9223372036854775807"],
        "time" => &["exat|pxat 4000000000000|4000000000001|0|x"],
        "float" => &["0|0.1|-2.5|3|1e3|-1e19|inf|-inf|x|$fraction"],
        "increx" => &[
            "byint|lbound|ubound 0|5|-5|$any|9223372036854775807|-9223372036854775808|x",
            "byfloat $float",
            "saturate|saturate|persist|enx|ex",
            "$time|$time|$time|$past",
        ],
        "past" => &["exat 1"],
        "weights" => &["weights 2|0|inf 3|-1.5|-inf"],
        _ => panic!("no rule {rule}"),
    }
}
