//! The grammar of Lua 5.1. It builds no tree, but attaches the translation's text to tokens.

use super::lexer::{Kind, Lexer, Token};
use super::{EXPONENT, LENGTH, PACK, SyntaxError};

/// How deep Lua lets blocks and expressions nest.
const MAX_DEPTH: u32 = 200;
/// Number of `and` or `or` operands, or `if` branches, per group.
const GROUP: usize = 32;
/// The local variable that says whether a group of branches has had a match.
const MATCHED: &str = "__holdfast_matched";
const UNARY_PRIORITY: u8 = 8;

type Parsed<T = ()> = Result<T, SyntaxError>;

/// What a function's own statements use.
#[derive(Default)]
struct Function {
    is_variadic: bool,
    uses_dots: bool,
    /// It, or a nested function, uses the name `arg`.
    names_arg: bool,
    /// How many loops enclose the current statement.
    loops: u32,
}

pub(super) struct Parser<'s> {
    lexer: Lexer<'s>,
    /// Those read so far. The last one is the current one.
    tokens: Vec<Token<'s>>,
    function: Function,
    depth: u32,
    mentions_len: bool,
}

/// Tokens.
impl<'s> Parser<'s> {
    pub(super) fn new(mut lexer: Lexer<'s>, source: &[u8]) -> Parsed<Self> {
        let (tokens, function) = (vec![lexer.next()?], Function::default());
        let mentions_len = source.windows(5).any(|window| window == b"__len");
        Ok(Parser { lexer, tokens, function, depth: 0, mentions_len })
    }

    /// Parses the whole script, and returns its tokens.
    pub(super) fn chunk(mut self) -> Parsed<Vec<Token<'s>>> {
        self.function.is_variadic = true;
        self.block()?;
        match self.current().kind {
            Kind::End => Ok(self.tokens),
            _ => Err(self.error("'<eof>' expected")),
        }
    }

    /// The index of the current token.
    fn at(&self) -> usize {
        self.tokens.len() - 1
    }

    fn current(&self) -> &Token<'s> {
        &self.tokens[self.at()]
    }

    /// The current token if it is a symbol, else an empty text.
    fn symbol(&self) -> &'s [u8] {
        if self.current().kind == Kind::Symbol { self.current().text } else { b"" }
    }

    fn advance(&mut self) -> Parsed {
        let token = self.lexer.next()?;
        self.tokens.push(token);
        Ok(())
    }

    fn accept(&mut self, symbol: &str) -> Parsed<bool> {
        let is_there = self.symbol() == symbol.as_bytes();
        if is_there { self.advance().map(|()| true) } else { Ok(false) }
    }

    fn expect(&mut self, symbol: &str) -> Parsed {
        if self.accept(symbol)? { Ok(()) } else { Err(self.error(&format!("'{symbol}' expected"))) }
    }

    /// Expects the symbol that closes what the token at `opening` has begun.
    fn close(&mut self, symbol: &str, opening: usize) -> Parsed {
        let Token { text, line, .. } = self.tokens[opening];
        if self.symbol() == symbol.as_bytes() || line == self.current().line {
            return self.expect(symbol);
        }
        let text = String::from_utf8_lossy(text);
        Err(self.error(&format!("'{symbol}' expected (to close '{text}' at line {line})")))
    }

    fn name(&mut self) -> Parsed {
        match self.current().kind {
            Kind::Name => self.advance(),
            _ => Err(self.error("'<name>' expected")),
        }
    }

    fn error(&self, message: &str) -> SyntaxError {
        let near = match self.current().text {
            [] => String::from("<eof>"),
            [byte] if byte.is_ascii_control() => format!("char({byte})"),
            text => String::from_utf8_lossy(&text[..text.len().min(80)]).into_owned(),
        };
        SyntaxError { line: self.current().line, message: format!("{message} near '{near}'") }
    }

    fn nested(&mut self, parse: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            let message = String::from("chunk has too many syntax levels");
            return Err(SyntaxError { line: self.current().line, message });
        }
        parse(self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Puts text around the tokens from `first` to `last`, outside of what is there already.
    fn wrap(&mut self, (first, last): (usize, usize), before: &str, after: &str) {
        self.tokens[first].before.insert_str(0, before);
        self.tokens[last].after.push_str(after);
    }
}

/// Statements.
impl Parser<'_> {
    fn ends_block(&self) -> bool {
        self.current().kind == Kind::End
            || matches!(self.symbol(), b"else" | b"elseif" | b"end" | b"until")
    }

    fn block(&mut self) -> Parsed {
        self.nested(|parser| {
            let mut is_last = false;
            while !is_last && !parser.ends_block() {
                is_last = matches!(parser.symbol(), b"return" | b"break");
                parser.statement()?;
                parser.accept(";")?;
            }
            Ok(())
        })
    }

    fn statement(&mut self) -> Parsed {
        let (first, keyword) = (self.at(), self.symbol());
        if matches!(keyword, b"" | b"(") {
            return self.assignment_or_call();
        }
        let keywords =
            ["if", "while", "do", "for", "repeat", "function", "local", "return", "break"];
        if !keywords.iter().any(|known| known.as_bytes() == keyword) {
            return Err(self.error("unexpected symbol"));
        }
        self.advance()?;
        match keyword {
            b"if" => self.branches(first),
            b"while" => self.expression().and_then(|()| self.loop_body(first)),
            b"do" => self.block().and_then(|()| self.close("end", first)),
            b"for" => self.loop_head().and_then(|()| self.loop_body(first)),
            b"repeat" => {
                self.loop_block()?;
                self.close("until", first)?;
                self.expression()
            }
            b"function" => self.function_name().and_then(|()| self.function_body(first)),
            b"local" if self.accept("function")? => {
                self.name().and_then(|()| self.function_body(first + 1))
            }
            b"local" => {
                self.list(Self::name)?;
                if self.accept("=")? { self.list(Self::expression) } else { Ok(()) }
            }
            b"return" if !self.ends_block() && self.symbol() != b";" => self.list(Self::expression),
            b"break" if self.function.loops == 0 => Err(self.error("no loop to break")),
            _ => Ok(()),
        }
    }

    fn list(&mut self, item: fn(&mut Self) -> Parsed) -> Parsed {
        item(self)?;
        while self.accept(",")? {
            item(self)?;
        }
        Ok(())
    }

    fn loop_head(&mut self) -> Parsed {
        self.name()?;
        if self.accept("=")? {
            self.expression()?;
            self.expect(",")?;
            self.expression()?;
            return if self.accept(",")? { self.expression() } else { Ok(()) };
        }
        if self.accept(",")? {
            self.list(Self::name)?;
        } else if self.symbol() != b"in" {
            return Err(self.error("'=' or 'in' expected"));
        }
        self.expect("in")?;
        self.list(Self::expression)
    }

    fn loop_body(&mut self, first: usize) -> Parsed {
        self.expect("do")?;
        self.loop_block()?;
        self.close("end", first)
    }

    fn loop_block(&mut self) -> Parsed {
        self.function.loops += 1;
        self.block()?;
        self.function.loops -= 1;
        Ok(())
    }

    /// The rest of an `if`. Each group of branches becomes an `if` of its own, which runs if the
    /// one before it had no match.
    fn branches(&mut self, first: usize) -> Parsed {
        let mut count = 0;
        loop {
            self.expression()?;
            self.expect("then")?;
            self.block()?;
            count += 1;
            let at = self.at();
            if !self.accept("elseif")? {
                break;
            }
            if count % GROUP == 0 {
                let end = if count == GROUP { "end" } else { "end end" };
                self.tokens[at].kind = Kind::Removed;
                self.tokens[at].after =
                    format!("else {MATCHED}=false {end} if not {MATCHED} then {MATCHED}=true if");
            }
        }
        if self.accept("else")? {
            self.block()?;
        }
        let last = self.at();
        self.close("end", first)?;
        if count > GROUP {
            self.wrap((first, last), &format!("do local {MATCHED}=true "), " end end");
        }
        Ok(())
    }

    fn assignment_or_call(&mut self) -> Parsed {
        if self.suffixed()? {
            return Ok(());
        }
        while self.accept(",")? {
            self.suffixed()?;
        }
        self.expect("=")?;
        self.list(Self::expression)
    }

    fn function_name(&mut self) -> Parsed {
        self.variable()?;
        while self.accept(".")? {
            self.name()?;
        }
        if self.accept(":")? { self.name() } else { Ok(()) }
    }

    /// Parameters and statements. With `...` a function has a local `arg`, which holds those
    /// arguments unless the function uses `...` itself.
    fn function_body(&mut self, first: usize) -> Parsed {
        let outer = std::mem::take(&mut self.function);
        self.expect("(")?;
        while self.symbol() != b")" || self.tokens[self.at() - 1].text == b"," {
            self.function.is_variadic = self.accept("...")?;
            if self.function.is_variadic {
                break;
            }
            self.name().map_err(|_| self.error("<name> or '...' expected"))?;
            if !self.accept(",")? {
                break;
            }
        }
        let head = self.at();
        self.expect(")")?;
        self.block()?;
        let Function { is_variadic, uses_dots, names_arg, .. } = self.function;
        if is_variadic && names_arg {
            let value = if uses_dots { String::from("nil") } else { format!("{PACK}(...)") };
            self.tokens[head].after = format!(" local arg={value};");
        }
        self.function = Function { names_arg: outer.names_arg || names_arg, ..outer };
        self.close("end", first)
    }
}

/// Expressions.
impl Parser<'_> {
    fn expression(&mut self) -> Parsed {
        self.operation(0)
    }

    /// An expression whose operators bind more tightly than `limit`.
    fn operation(&mut self, limit: u8) -> Parsed {
        self.nested(|parser| {
            // Where the operands of a run of `and`, or of `or`, begin.
            let (first, mut run) = (parser.at(), (&b""[..], Vec::new()));
            parser.operand()?;
            while let Some((_, right)) = priority(parser.symbol()).filter(|(left, _)| *left > limit)
            {
                if parser.symbol() != run.0 {
                    let ended = std::mem::replace(&mut run, (parser.symbol(), vec![first]));
                    parser.group(ended);
                }
                parser.advance()?;
                let start = parser.at();
                run.1.push(start);
                parser.operation(right)?;
                if run.0 == b"^" {
                    parser.wrap((start, parser.at() - 1), &format!("{EXPONENT}(("), "))");
                }
            }
            parser.group(run);
            Ok(())
        })
    }

    /// Puts the operands of a long run in parentheses, which does not change its value.
    fn group(&mut self, (operator, mut starts): (&[u8], Vec<usize>)) {
        while matches!(operator, b"and" | b"or") && starts.len() > GROUP {
            starts = starts.into_iter().step_by(GROUP).collect();
            let ends = starts[1..].iter().map(|next| next - 2).chain([self.at() - 1]);
            for range in starts.iter().copied().zip(ends).collect::<Vec<_>>() {
                self.wrap(range, "(", ")");
            }
        }
    }

    fn operand(&mut self) -> Parsed {
        let first = self.at();
        match (self.symbol(), &self.current().kind) {
            (operator @ (b"not" | b"-" | b"#"), _) => {
                self.advance()?;
                self.operation(UNARY_PRIORITY)?;
                if operator == b"#" && self.mentions_len {
                    self.tokens[first].kind = Kind::Removed;
                    self.wrap((first, self.at() - 1), &format!("{LENGTH}(("), "))");
                }
                Ok(())
            }
            (b"...", _) if !self.function.is_variadic => {
                Err(self.error("cannot use '...' outside a vararg function"))
            }
            (b"...", _) => {
                self.function.uses_dots = true;
                self.advance()
            }
            (b"nil" | b"true" | b"false", _) | (_, Kind::Number(_) | Kind::String(_)) => {
                self.advance()
            }
            (b"{", _) => self.table(),
            (b"function", _) => self.advance().and_then(|()| self.function_body(first)),
            _ => self.suffixed().map(drop),
        }
    }

    fn variable(&mut self) -> Parsed {
        self.function.names_arg |= self.current().text == b"arg";
        self.name()
    }

    /// Parses a name or parenthesized expression with its suffixes. Returns whether it is a call.
    fn suffixed(&mut self) -> Parsed<bool> {
        let first = self.at();
        if self.current().kind == Kind::Name {
            self.variable()?;
        } else if self.accept("(")? {
            self.expression()?;
            self.close(")", first)?;
        } else {
            return Err(self.error("unexpected symbol"));
        }
        let mut is_call = false;
        loop {
            is_call = if self.accept(".")? {
                self.name().map(|()| false)?
            } else if self.accept("[")? {
                self.expression()?;
                self.expect("]").map(|()| false)?
            } else if self.accept(":")? {
                self.name()?;
                self.arguments()?
                    .then_some(true)
                    .ok_or_else(|| self.error("function arguments expected"))?
            } else if self.arguments()? {
                true
            } else {
                return Ok(is_call);
            };
        }
    }

    /// Parses call arguments. Returns false if none follow.
    fn arguments(&mut self) -> Parsed<bool> {
        let first = self.at();
        match (self.symbol(), &self.current().kind) {
            (b"(", _) if self.current().line != self.tokens[first - 1].line => {
                return Err(self.error("ambiguous syntax (function call x new statement)"));
            }
            (b"(", _) => {
                self.advance()?;
                if self.symbol() != b")" {
                    self.list(Self::expression)?;
                }
                self.close(")", first)?;
            }
            (b"{", _) => self.table()?,
            (_, Kind::String(_)) => self.advance()?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn table(&mut self) -> Parsed {
        let first = self.at();
        self.advance()?;
        while self.symbol() != b"}" {
            let start = self.at();
            if self.accept("[")? {
                self.expression()?;
                self.expect("]")?;
                self.expect("=")?;
            }
            self.expression()?;
            // What was read as an expression may be the name of a field.
            let is_name = self.at() == start + 1 && self.tokens[start].kind == Kind::Name;
            if is_name && self.accept("=")? {
                self.expression()?;
            }
            if !self.accept(",")? && !self.accept(";")? {
                break;
            }
        }
        self.close("}", first)
    }
}

/// How tightly a binary operator binds on its left and on its right.
fn priority(symbol: &[u8]) -> Option<(u8, u8)> {
    Some(match symbol {
        b"or" => (1, 1),
        b"and" => (2, 2),
        b"==" | b"~=" | b"<" | b"<=" | b">" | b">=" => (3, 3),
        b".." => (5, 4),
        b"+" | b"-" => (6, 6),
        b"*" | b"/" | b"%" => (7, 7),
        b"^" => (10, 9),
        _ => return None,
    })
}
