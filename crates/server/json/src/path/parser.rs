//! Parses the text of a path by recursive descent, without backtracking.

use super::filter::{Comparison, Filter, Operand, Pattern};
use super::{Segment, Selector};
use crate::limits::{MAX_FILTER_DEPTH, MAX_PATH_LEN, MAX_PATTERNS};
use crate::value::Value;
use crate::{Error, parse};

/// An operator comes before any other that it starts with.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// Returns the segments, and the steps that their regular expressions took to compile.
pub(super) fn parse(text: &[u8], is_legacy: bool) -> Result<(Vec<Segment>, usize), Error> {
    if let b"$" | b"." = text {
        return Ok((Vec::new(), 0));
    }
    if text.len() > MAX_PATH_LEN {
        let expected = "a path of at most 64 KiB";
        return Err(Error::InvalidPath { position: MAX_PATH_LEN + 1, expected });
    }
    let text = str::from_utf8(text).map_err(|error| Error::InvalidPath {
        position: error.valid_up_to() + 1,
        expected: "UTF-8",
    })?;
    let mut parser =
        Parser { text, position: usize::from(!is_legacy), depth: 0, patterns: 0, compile_steps: 0 };
    let mut segments = Vec::new();
    // A legacy path may omit its first dot.
    if is_legacy && !text.starts_with(['.', '[']) {
        segments.push(Segment { descends: false, selector: parser.dotted_selector()? });
    }
    parser.segments(&mut segments)?;
    parser.skip_spaces();
    if parser.peek().is_some() {
        return Err(parser.expected("'.', '[' or the end of the path"));
    }
    Ok((segments, parser.compile_steps))
}

struct Parser<'t> {
    text: &'t str,
    position: usize,
    /// The filters, parentheses and negations that enclose the position.
    depth: usize,
    patterns: usize,
    compile_steps: usize,
}

impl<'t> Parser<'t> {
    fn segments(&mut self, segments: &mut Vec<Segment>) -> Result<(), Error> {
        while let Some(b'.' | b'[') = self.peek() {
            let descends = self.eat(".") && self.eat(".");
            let selector =
                if self.eat("[") { self.bracketed_selector()? } else { self.dotted_selector()? };
            segments.push(Segment { descends, selector });
        }
        Ok(())
    }

    fn dotted_selector(&mut self) -> Result<Selector, Error> {
        if self.eat("*") {
            return Ok(Selector::Wildcard);
        }
        let in_filter = self.depth > 0;
        let name = self.take_while(|byte| match byte {
            ..=b' ' | b'.' | b'[' | b']' | b'(' | b')' | b'*' | b',' | b'\'' | b'"' => false,
            b'=' | b'!' | b'<' | b'>' | b'&' | b'|' => !in_filter,
            _ => true,
        });
        if name.is_empty() {
            return Err(self.expected("a name, '*' or '['"));
        }
        Ok(Selector::Name(name.as_bytes().into()))
    }

    fn bracketed_selector(&mut self) -> Result<Selector, Error> {
        let mut selector = if self.eat_token("*") {
            Selector::Wildcard
        } else if self.eat_token("?") {
            Selector::Filter(Box::new(self.nested(Self::disjunction)?))
        } else {
            self.union_member()?
        };
        if !matches!(selector, Selector::Wildcard | Selector::Filter(_)) && self.eat_token(",") {
            let mut members = vec![selector, self.union_member()?];
            while self.eat_token(",") {
                members.push(self.union_member()?);
            }
            selector = Selector::Union(members);
        }
        if self.eat_token("]") { Ok(selector) } else { Err(self.expected("']'")) }
    }

    fn union_member(&mut self) -> Result<Selector, Error> {
        if let Some(name) = self.quoted()? {
            return Ok(Selector::Name(name.as_bytes().into()));
        }
        let start = self.integer()?;
        if !self.eat_token(":") {
            return start
                .map(Selector::Index)
                .ok_or_else(|| self.expected("a quoted name, an index, a slice, '*' or a filter"));
        }
        let end = self.integer()?;
        let step = if self.eat_token(":") { self.integer()? } else { None };
        match usize::try_from(step.unwrap_or(1)) {
            Ok(step @ 1..) => Ok(Selector::Slice { start, end, step }),
            _ => Err(self.expected("a positive step")),
        }
    }

    /// An integer beyond 64 bits saturates, because it is outside every array either way.
    fn integer(&mut self) -> Result<Option<i64>, Error> {
        let is_negative = self.eat_token("-");
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        if digits.is_empty() {
            return if is_negative { Err(self.expected("a digit")) } else { Ok(None) };
        }
        let magnitude = digits.parse().unwrap_or(i64::MAX);
        Ok(Some(if is_negative { -magnitude } else { magnitude }))
    }

    /// Reads a string in either kind of quotes, if one is next. A backslash escapes a quote or a
    /// backslash. Before any other character it stands for itself, as `\d` in a pattern needs.
    fn quoted(&mut self) -> Result<Option<String>, Error> {
        self.skip_spaces();
        let Some(quote @ (b'"' | b'\'')) = self.peek() else { return Ok(None) };
        self.position += 1;
        let mut string = String::new();
        loop {
            string.push_str(self.take_while(|byte| byte != quote && byte != b'\\'));
            if !self.eat("\\") {
                break;
            }
            if let Some(escaped @ (b'"' | b'\'' | b'\\')) = self.peek() {
                self.position += 1;
                string.push(char::from(escaped));
            } else {
                string.push('\\');
            }
        }
        if self.peek().is_none() {
            return Err(self.expected("a closing quote"));
        }
        self.position += 1;
        Ok(Some(string))
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Filter, Error>) -> Result<Filter, Error> {
        if self.depth == MAX_FILTER_DEPTH {
            return Err(self.expected("at most 16 levels of filters and parentheses"));
        }
        self.depth += 1;
        let filter = parse(self)?;
        self.depth -= 1;
        Ok(filter)
    }

    fn disjunction(&mut self) -> Result<Filter, Error> {
        self.chain("||", Self::conjunction, Filter::Any)
    }

    fn conjunction(&mut self) -> Result<Filter, Error> {
        self.chain("&&", Self::condition, Filter::All)
    }

    fn chain(
        &mut self,
        operator: &str,
        parse: fn(&mut Self) -> Result<Filter, Error>,
        combine: fn(Vec<Filter>) -> Filter,
    ) -> Result<Filter, Error> {
        let mut filters = vec![parse(self)?];
        while self.eat_token(operator) {
            filters.push(parse(self)?);
        }
        Ok(if filters.len() == 1 { filters.remove(0) } else { combine(filters) })
    }

    fn condition(&mut self) -> Result<Filter, Error> {
        if self.eat_token("!") {
            return Ok(Filter::Not(Box::new(self.nested(Self::condition)?)));
        }
        if self.eat_token("(") {
            let filter = self.nested(Self::disjunction)?;
            return if self.eat_token(")") { Ok(filter) } else { Err(self.expected("')'")) };
        }
        let left = self.operand()?;
        if self.eat_token("=~") {
            return self.pattern_match(left);
        }
        for (operator, comparison) in COMPARISONS {
            if self.eat_token(operator) {
                return Ok(Filter::Compare(left, comparison, self.operand()?));
            }
        }
        Ok(Filter::Exists(left))
    }

    fn pattern_match(&mut self, left: Operand) -> Result<Filter, Error> {
        let Some(source) = self.quoted()? else {
            return Ok(Filter::MatchesOperand(left, self.operand()?));
        };
        self.patterns += 1;
        if self.patterns > MAX_PATTERNS {
            return Err(self.expected("at most 32 regular expressions"));
        }
        let pattern = Pattern::compile(&source)
            .ok_or_else(|| self.expected("a valid regular expression that is not too large"))?;
        self.compile_steps += pattern.compile_steps();
        Ok(Filter::Matches(left, pattern))
    }

    fn operand(&mut self) -> Result<Operand, Error> {
        if let Some(string) = self.quoted()? {
            return Ok(Operand::Literal(Value::from_text(&string)));
        }
        if let Some(start @ (b'@' | b'$')) = self.peek() {
            self.position += 1;
            let mut segments = Vec::new();
            self.segments(&mut segments)?;
            let operand = if start == b'@' { Operand::Relative } else { Operand::Absolute };
            return Ok(operand(segments));
        }
        let error = self.expected("'@', '$', a string, a number, true, false or null");
        let word = self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
        let literal = parse::argument(word.to_ascii_lowercase().as_bytes()).or(Err(error))?;
        Ok(Operand::Literal(literal.value))
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.position).copied()
    }

    #[inline]
    fn eat(&mut self, expected: &str) -> bool {
        let found = self.text.as_bytes()[self.position..].starts_with(expected.as_bytes());
        if found {
            self.position += expected.len();
        }
        found
    }

    /// [`Parser::eat`] after any spaces.
    #[inline]
    fn eat_token(&mut self, expected: &str) -> bool {
        self.skip_spaces();
        self.eat(expected)
    }

    fn skip_spaces(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_whitespace()) {
            self.position += 1;
        }
    }

    /// `accepts` must treat all bytes above ASCII alike, so that no character is split.
    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'t str {
        let start = self.position;
        while self.peek().is_some_and(&accepts) {
            self.position += 1;
        }
        &self.text[start..self.position]
    }

    fn expected(&self, expected: &'static str) -> Error {
        Error::InvalidPath { position: self.position + 1, expected }
    }
}
