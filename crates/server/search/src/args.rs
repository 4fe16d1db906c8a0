//! Reads the arguments of a command from left to right.

use crate::error::quoted;
use crate::value::parse_number;
use crate::{Error, limits};

/// The arguments that have not been read yet. `option` parameters name the option in errors.
pub(crate) struct Args<'a> {
    rest: &'a [&'a [u8]],
}

impl<'a> Args<'a> {
    pub(crate) fn new(rest: &'a [&'a [u8]]) -> Args<'a> {
        Args { rest }
    }

    pub(crate) fn peek(&self) -> Option<&'a [u8]> {
        self.rest.first().copied()
    }

    pub(crate) fn next(&mut self) -> Option<&'a [u8]> {
        self.rest.split_off_first().copied()
    }

    /// Consumes the next argument if it is `word`, in any case.
    pub(crate) fn accept(&mut self, word: &str) -> bool {
        let found = self.peek().is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        if found {
            self.next();
        }
        found
    }

    pub(crate) fn value(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next().ok_or_else(|| missing(option))
    }

    pub(crate) fn count(&mut self, option: &str) -> Result<usize, Error> {
        parse_count(self.value(option)?).ok_or_else(|| malformed(option))
    }

    pub(crate) fn number(&mut self, option: &str) -> Result<f64, Error> {
        parse_number(self.value(option)?).ok_or_else(|| malformed(option))
    }

    /// Reads a count and that many arguments.
    pub(crate) fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], Error> {
        let count = self.count(option)?;
        self.rest.split_off(..count).ok_or_else(|| missing(option))
    }

    /// Reads a counted list of `property [AS name]`. A property without AS is its own name.
    pub(crate) fn aliased_list(
        &mut self,
        option: &str,
        to_name: fn(&[u8]) -> &[u8],
    ) -> Result<Vec<Aliased<'a>>, Error> {
        let mut list = Args::new(self.list(option)?);
        let mut properties = Vec::new();
        while let Some(property) = list.next().map(to_name) {
            let name = if list.accept("AS") { list.value("AS")? } else { property };
            properties.push((property, name));
        }
        limits::PROPERTIES.check(properties.len())?;
        Ok(properties)
    }

    /// Reads the offset and the count of LIMIT.
    pub(crate) fn limit(&mut self) -> Result<(usize, usize), Error> {
        match (self.count("LIMIT")?, self.count("LIMIT")?) {
            (1.., 0) => Err(Error::invalid("The `offset` of the LIMIT must be 0 when `num` is 0")),
            limit => Ok(limit),
        }
    }
}

/// A property, and its name in the reply.
pub(crate) type Aliased<'a> = (&'a [u8], &'a [u8]);

/// Returns an argument in upper case, to match it with the names of options.
pub(crate) fn keyword(arg: &[u8]) -> String {
    quoted(arg).to_ascii_uppercase()
}

pub(crate) fn parse_count(text: &[u8]) -> Option<usize> {
    let count: i64 = str::from_utf8(text).ok()?.parse().ok()?;
    usize::try_from(count).ok()
}

/// Returns the name of a property without the `@` that may precede it.
pub(crate) fn property_name(arg: &[u8]) -> &[u8] {
    arg.strip_prefix(b"@").unwrap_or(arg)
}

/// Finds the value that `table` lists for `name`, in any case.
pub(crate) fn lookup<T: Copy>(table: &[(&str, T)], name: &[u8]) -> Option<T> {
    let row = table.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
    row.map(|&(_, value)| value)
}

pub(crate) fn unknown(arg: &[u8]) -> Error {
    Error::invalid(format!("Unknown argument `{}`", quoted(arg)))
}

pub(crate) fn malformed(option: &str) -> Error {
    Error::invalid(format!(
        "Bad arguments for {option}: Could not convert argument to expected type"
    ))
}

pub(crate) fn out_of_range(option: &str) -> Error {
    Error::invalid(format!("Bad arguments for {option}: Value is outside acceptable bounds"))
}

fn missing(option: &str) -> Error {
    Error::invalid(format!("Bad arguments for {option}: Expected an argument, but none provided"))
}
