//! Keeps passwords out of configuration errors, the process title and CONFIG GET.

use super::{Directive, lines_of_arguments};

impl Directive {
    /// Whether its value is a password or a passphrase.
    pub fn is_secret(&self) -> bool {
        is_secret(self.name)
    }
}

fn is_secret(name: &str) -> bool {
    name.contains("pass") || name.ends_with("auth")
}

/// Whether command-line flags contain a password.
pub fn has_secret_argument<A: AsRef<[u8]>>(args: &[A]) -> bool {
    let first_flag = args.iter().position(|arg| arg.as_ref().starts_with(b"--"));
    let text = lines_of_arguments(&args[first_flag.unwrap_or(args.len())..]);
    String::from_utf8_lossy(&text).lines().any(|line| public_words(line).is_some())
}

/// A line as an error shows it. `hint` is the directive that it may be a misspelling of.
pub(crate) fn redacted_line(line: &[u8], hint: Option<&str>) -> String {
    let line = String::from_utf8_lossy(line);
    let words: Vec<&str> = split(&line).collect();
    match public_words(&line).or_else(|| public_words(hint?)) {
        Some(count) if count < words.len() => format!("{} (redacted)", words[..count].join(" ")),
        _ => line.into_owned(),
    }
}

/// How many words precede the secrets of a line, if it may have any. The line may be malformed.
fn public_words(line: &str) -> Option<usize> {
    let line = line.to_ascii_lowercase();
    let words: Vec<&str> = split(&line).map(|word| word.trim_matches(['"', '\'', ':'])).collect();
    let is_password_rule =
        |word: &&str| word.starts_with('>') || word.starts_with('#') && word.len() > 64;
    match words[..] {
        [name, ..] if is_secret(name) => Some(1),
        ["user", ..] => Some(2),
        [_, option, ..] if option.starts_with("auth-pa") || option.starts_with("sentinel-pa") => {
            Some(2)
        }
        _ => words.iter().any(is_password_rule).then_some(1),
    }
}

fn split(line: &str) -> impl Iterator<Item = &str> {
    line.split(|character: char| character.is_whitespace() || character == '=')
        .filter(|word| !word.is_empty())
}
