//! Parses the YAML subset of nutcracker.yml into sections and directives.

use super::error::{PoolConfigError, quoted};
use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

/// A name or a value.
pub(super) struct Item {
    pub(super) text: String,
    pub(super) line: usize,
}

pub(super) enum Value {
    One(Item),
    List(Vec<Item>),
}

/// A top-level key and its directives.
pub(super) struct Section {
    pub(super) name: Item,
    pub(super) directives: Vec<(Item, Value)>,
}

impl Section {
    /// Returns the unparsed value of the `listen` directive.
    pub(super) fn listen(&self) -> Option<&Item> {
        self.directives.iter().find_map(|(key, value)| match value {
            Value::One(item) if key.text == "listen" => Some(item),
            _ => None,
        })
    }
}

/// Parses all sections of a file.
pub(super) fn sections(text: &str) -> Result<Vec<Section>, PoolConfigError> {
    let mut steps = Steps { text, parser: Parser::new_from_str(text) };
    let mut sections = Vec::new();
    match steps.next()? {
        (_, Step::End) => return Err(PoolConfigError::whole("has no pools")),
        (_, Step::Map) => {}
        (line, _) => {
            return Err(PoolConfigError::at(line, "belongs to no pool: start with a pool name"));
        }
    }
    while let Some(name) = steps.key()? {
        let directives = steps.directives(&name)?;
        sections.push(Section { name, directives });
    }
    match steps.next()? {
        (_, Step::End) => Ok(sections),
        (line, _) => {
            Err(PoolConfigError::at(line, "begins a second YAML document: remove the \"---\""))
        }
    }
}

enum Step {
    Scalar(Item),
    List,
    ListEnd,
    Map,
    MapEnd,
    End,
}

struct Steps<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
}

impl Steps<'_> {
    /// Returns the next YAML event and its line number.
    fn next(&mut self) -> Result<(usize, Step), PoolConfigError> {
        loop {
            let Some(event) = self.parser.next_event() else { return Ok((0, Step::End)) };
            let (event, span) = event.map_err(|error| {
                let what = format!("is not YAML: {}", quoted(error.info()));
                self.refused(error.marker().line(), &what)
            })?;
            let line = span.start.line();
            let is_marked = match &event {
                Event::Scalar(_, _, anchor, tag)
                | Event::SequenceStart(anchor, tag)
                | Event::MappingStart(anchor, tag) => *anchor != 0 || tag.is_some(),
                Event::Alias(_) => true,
                _ => false,
            };
            if is_marked {
                return Err(self.refused(line, "has an anchor, an alias or a tag: write the value"));
            }
            let step = match event {
                Event::Scalar(text, style, ..) => Step::Scalar(item(&text, style, line)?),
                Event::SequenceStart(..) => Step::List,
                Event::SequenceEnd => Step::ListEnd,
                Event::MappingStart(..) => Step::Map,
                Event::MappingEnd => Step::MapEnd,
                Event::StreamEnd => Step::End,
                _ => continue,
            };
            return Ok((line, step));
        }
    }

    /// Builds the error for a line. If the value starts with a YAML indicator character, reports
    /// that as the likely cause instead of `what`.
    fn refused(&self, line: usize, what: &str) -> PoolConfigError {
        let text = self.text.lines().nth(line.saturating_sub(1)).unwrap_or_default().trim_start();
        let element = text.strip_prefix("- ").map(str::trim_start);
        let value = element.or_else(|| Some(text.split_once(": ")?.1.trim_start()));
        let first = value.and_then(|value| value.chars().next());
        match first.filter(|first| "[{*&!%@`|>".contains(*first)) {
            Some(first) => {
                PoolConfigError::at(line, format!("has a value that begins with {first}: quote it"))
            }
            None => PoolConfigError::at(line, what),
        }
    }

    /// The next key of a map, unless the map ends.
    fn key(&mut self) -> Result<Option<Item>, PoolConfigError> {
        match self.next()? {
            (_, Step::MapEnd) => Ok(None),
            (_, Step::Scalar(key)) if !key.text.is_empty() => Ok(Some(key)),
            (line, _) => Err(PoolConfigError::at(line, "lacks a name in front of the colon")),
        }
    }

    fn directives(&mut self, pool: &Item) -> Result<Vec<(Item, Value)>, PoolConfigError> {
        if !matches!(self.next()?, (_, Step::Map)) {
            let what = "has no directives: indent them below the pool name";
            return Err(PoolConfigError::at(
                pool.line,
                format!("pool {} {what}", quoted(&pool.text)),
            ));
        }
        let mut directives = Vec::new();
        while let Some(key) = self.key()? {
            let value = self.value(&key)?;
            directives.push((key, value));
        }
        Ok(directives)
    }

    fn value(&mut self, key: &Item) -> Result<Value, PoolConfigError> {
        let key = quoted(&key.text);
        match self.next()? {
            (line, Step::Scalar(item)) if item.text.is_empty() => Err(PoolConfigError::at(
                line,
                format!("directive {key} has no value, or none that is indented enough"),
            )),
            (_, Step::Scalar(item)) => Ok(Value::One(item)),
            (_, Step::List) => self.list(&key).map(Value::List),
            (line, _) => Err(self.refused(line, &format!("directive {key} has nested directives"))),
        }
    }

    fn list(&mut self, key: &str) -> Result<Vec<Item>, PoolConfigError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (_, Step::ListEnd) => return Ok(items),
                (_, Step::Scalar(item)) if !item.text.is_empty() => items.push(item),
                (line, Step::Scalar(_)) => {
                    return Err(PoolConfigError::at(
                        line,
                        format!("directive {key} has an empty element"),
                    ));
                }
                (line, _) => {
                    let what = "has an element with a space after a colon, or with nested items";
                    return Err(self.refused(line, &format!("directive {key} {what}")));
                }
            }
        }
    }
}

/// Typographic quotes, which word processors and web pages substitute for plain ones.
const TYPOGRAPHIC_QUOTES: &str = "“”„‟‘’‚‛«»‹›";

fn item(text: &str, style: ScalarStyle, line: usize) -> Result<Item, PoolConfigError> {
    let polished = text.chars().next().filter(|first| TYPOGRAPHIC_QUOTES.contains(*first));
    if let Some(mark) = polished.filter(|_| style == ScalarStyle::Plain) {
        let what =
            format!("has {mark} for a quotation mark: write \", or ' around what contains it");
        return Err(PoolConfigError::at(line, what));
    }
    Ok(Item { text: String::from(text), line })
}
