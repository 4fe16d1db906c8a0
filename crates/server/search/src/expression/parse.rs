//! Parses expressions.

use super::functions::Function;
use super::{Expression, Operator, Resolver};
use crate::error::quoted;
use crate::value::{Value, parse_number};
use crate::{Error, limits, words};

/// Each operator with its precedence. A symbol precedes any shorter one that it begins with.
const OPERATORS: [(&str, Operator, u8); 14] = [
    ("||", Operator::Or, 1),
    ("&&", Operator::And, 2),
    ("==", Operator::Equal, COMPARISON),
    ("!=", Operator::NotEqual, COMPARISON),
    ("<=", Operator::LessOrEqual, COMPARISON),
    (">=", Operator::GreaterOrEqual, COMPARISON),
    ("<", Operator::Less, COMPARISON),
    (">", Operator::Greater, COMPARISON),
    ("+", Operator::Add, 4),
    ("-", Operator::Subtract, 4),
    ("*", Operator::Multiply, 5),
    ("/", Operator::Divide, 5),
    ("%", Operator::Remainder, 5),
    ("^", Operator::Power, POWER),
];
const COMPARISON: u8 = 3;
const POWER: u8 = 6;

pub(super) fn parse(text: &[u8], resolve: &mut Resolver<'_>) -> Result<Expression, Error> {
    let mut parser = Parser { text, rest: text, resolve, depth: 0, operand_count: 0 };
    let expression = parser.binary(0)?;
    if parser.rest.trim_ascii().is_empty() { Ok(expression) } else { Err(parser.error()) }
}

struct Parser<'t, 'r> {
    text: &'t [u8],
    rest: &'t [u8],
    resolve: &'t mut Resolver<'r>,
    depth: usize,
    operand_count: usize,
}

impl<'t> Parser<'t, '_> {
    /// Parses operands that are joined by operators of at least the precedence `least`.
    fn binary(&mut self, least: u8) -> Result<Expression, Error> {
        self.depth += 1;
        limits::NESTING.check(self.depth)?;
        let mut left = self.operand()?;
        while let Some((_, _, level)) = self.operator().filter(|&(_, _, level)| level >= least) {
            let mut rest = Vec::new();
            while let Some((symbol, operator, _)) = self.operator().filter(|found| found.2 == level)
            {
                if level == COMPARISON && !rest.is_empty() {
                    return Err(self.error());
                }
                self.accept(symbol);
                // `^` groups from the right.
                rest.push((operator, self.binary(if level == POWER { level } else { level + 1 })?));
            }
            left = Expression::Chain(Box::new(left), rest);
        }
        self.depth -= 1;
        Ok(left)
    }

    fn operator(&mut self) -> Option<(&'static str, Operator, u8)> {
        self.rest = self.rest.trim_ascii_start();
        OPERATORS.into_iter().find(|(symbol, _, _)| self.rest.starts_with(symbol.as_bytes()))
    }

    fn operand(&mut self) -> Result<Expression, Error> {
        self.operand_count += 1;
        limits::OPERATORS.check(self.operand_count)?;
        if self.accept("(") {
            let inner = self.binary(0)?;
            return if self.accept(")") { Ok(inner) } else { Err(self.error()) };
        }
        if self.accept("!") {
            return Ok(Expression::Not(Box::new(self.binary(POWER + 1)?)));
        }
        if self.accept("@") {
            let name = words::unescape(self.name()?).into_owned();
            return Ok(Expression::Property { slot: (self.resolve)(&name)?, name });
        }
        if let Some(number) = self.number() {
            return Ok(Expression::Constant(Value::Number(number)));
        }
        if let Some(&quote @ (b'"' | b'\'')) = self.rest.first() {
            return self.string(quote);
        }
        if self.accept("-") {
            let zero = Box::new(Expression::Constant(Value::Number(0.0)));
            return Ok(Expression::Chain(zero, vec![(Operator::Subtract, self.binary(POWER)?)]));
        }
        let name = self.name()?;
        if self.accept("(") {
            return self.call(name);
        }
        if name.eq_ignore_ascii_case(b"NULL") {
            return Ok(Expression::Constant(Value::Null));
        }
        Err(Error::invalid(format!("Unknown symbol '{}'", quoted(name))))
    }

    fn call(&mut self, name: &[u8]) -> Result<Expression, Error> {
        let mut arguments = Vec::new();
        while !self.accept(")") {
            if !arguments.is_empty() && !self.accept(",") {
                return Err(self.error());
            }
            arguments.push(self.binary(0)?);
        }
        Ok(Expression::Call(Function::find(name, arguments.len())?, arguments))
    }

    fn number(&mut self) -> Option<f64> {
        let mut len = usize::from(matches!(self.rest.first(), Some(b'+' | b'-')));
        while let Some(&byte) = self.rest.get(len) {
            let is_exponent_sign =
                b"+-".contains(&byte) && matches!(self.rest[..len], [.., b'e' | b'E']);
            if !(words::is_word_byte(byte) || byte == b'.' || is_exponent_sign) {
                break;
            }
            len += 1;
        }
        let number = parse_number(&self.rest[..len])?;
        self.rest = &self.rest[len..];
        Some(number)
    }

    fn string(&mut self, quote: u8) -> Result<Expression, Error> {
        let mut end = 1;
        while *self.rest.get(end).ok_or_else(|| self.error())? != quote {
            end += if self.rest[end] == b'\\' { 2 } else { 1 };
        }
        let text = Value::text(&words::unescape(&self.rest[1..end]));
        self.rest = &self.rest[end + 1..];
        Ok(Expression::Constant(text))
    }

    fn name(&mut self) -> Result<&'t [u8], Error> {
        let (name, rest) = self.rest.split_at(words::word_len(self.rest));
        self.rest = rest;
        if name.is_empty() { Err(self.error()) } else { Ok(name) }
    }

    fn accept(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let after = self.rest.strip_prefix(symbol.as_bytes());
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn error(&self) -> Error {
        Error::syntax(self.text, self.text.len() - self.rest.len())
    }
}
