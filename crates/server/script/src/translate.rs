//! Translates a Lua 5.1 script to the Luau text that means the same. Lines keep their numbers.
//!
//! | in Lua 5.1 | becomes |
//! |---|---|
//! | strings and numbers | literals that both languages read alike |
//! | `arg` in a function with `...` | a local variable |
//! | `#`, in a script that mentions `__len` | a call that ignores that metamethod |
//! | an exponent | a call, because Luau rounds differently with a constant one |
//! | long chains of `and`, `or` and `elseif` | groups, because Luau limits their nesting |
//! | a script that names `pcall` or `xpcall` | one that seems to assign to them |

mod lexer;
mod parser;

use lexer::{Kind, Lexer, Token};
use parser::Parser;
use std::io::Write;

/// The hidden global that makes the table `arg`.
pub(crate) const PACK: &str = "__holdfast_pack";
/// The hidden global that gives a length without metamethods.
pub(crate) const LENGTH: &str = "__holdfast_length";

/// The hidden global that returns its argument.
pub(crate) const EXPONENT: &str = "__holdfast_exponent";

/// Luau runs its own `pcall` and `xpcall`, not the prelude's, unless the text assigns to them.
const NO_FAST_PCALL: &[u8] = b"if false then pcall, xpcall = nil end ";

/// Why a text is not Lua 5.1, in the words of its compiler.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SyntaxError {
    pub(crate) line: u32,
    pub(crate) message: String,
}

/// The Luau text of a script.
pub(crate) fn translate(source: &[u8]) -> Result<Vec<u8>, SyntaxError> {
    let tokens = Parser::new(Lexer::new(source), source)?.chunk()?;
    let (mut text, mut line) = (Vec::with_capacity(source.len()), 1);
    if tokens.iter().any(|token| matches!(token.text, b"pcall" | b"xpcall")) {
        text.extend_from_slice(NO_FAST_PCALL);
    }
    for token in &tokens {
        text.extend(std::iter::repeat_n(b'\n', (token.line - line) as usize));
        line = token.line;
        text.extend_from_slice(token.before.as_bytes());
        write_token(token, &mut text);
        text.extend_from_slice(token.after.as_bytes());
        text.push(b' ');
    }
    Ok(text)
}

fn write_token(token: &Token<'_>, text: &mut Vec<u8>) {
    // Writing to a Vec cannot fail.
    let _ = match &token.kind {
        Kind::End | Kind::Removed => Ok(()),
        Kind::Name | Kind::Symbol => text.write_all(token.text),
        Kind::Number(number) if number.is_infinite() => write!(text, "1e999"),
        Kind::Number(number) => write!(text, "{number:e}"),
        Kind::String(bytes) => {
            text.push(b'"');
            for byte in bytes {
                match byte {
                    0 | b'\n' | b'\r' | b'"' | b'\\' => drop(write!(text, "\\{byte:03}")),
                    _ => text.push(*byte),
                }
            }
            text.write_all(b"\"")
        }
    };
}

#[cfg(test)]
mod tests {
    use super::translate;

    fn error(source: &str) -> String {
        let error = translate(source.as_bytes()).expect_err("it is not Lua");
        format!("{}: {}", error.line, error.message)
    }

    #[test]
    fn lines_keep_their_numbers() {
        let text = translate(b"--[[\n]] x = [[\na\r\nb]]\n\rreturn 'c\\\nd'\ry").map(drop);
        assert_eq!(text.map_err(|error| error.line), Err(7));
        let text = translate(b"--[[\n]] x = [[\na\r\nb]]\n\rreturn x").expect("it is Lua");
        assert_eq!(String::from_utf8_lossy(&text), "\nx = \n\n\"a\\010b\" \nreturn x  ");
    }

    #[test]
    fn errors_match_lua() {
        assert_eq!(error("x x"), "1: '=' expected near 'x'");
        assert_eq!(error("return 5 5"), "1: '<eof>' expected near '5'");
        assert_eq!(
            error("if x then\n"),
            "2: 'end' expected (to close 'if' at line 1) near '<eof>'"
        );
        assert_eq!(error("return 1e"), "1: malformed number near '1e'");
        assert_eq!(
            error(&"return ".chars().chain(['('; 9999]).collect::<String>()),
            "1: chunk has too many syntax levels"
        );
    }
}
