//! HIGHLIGHT and SUMMARIZE: marks the matching words of a text, and cuts out their surroundings.

use std::ops::Range;

use crate::args::{self, Args};
use crate::error::quoted;
use crate::{Budget, Definition, Error, limits};

/// The options of HIGHLIGHT and SUMMARIZE.
#[derive(Default)]
pub(super) struct Decoration<'a> {
    highlight: Option<(Fields<'a>, Tags<'a>)>,
    summary: Option<(Fields<'a>, Summary<'a>)>,
}

/// The attributes that an option applies to. If it names none, it applies to all.
type Fields<'a> = &'a [&'a [u8]];
type Tags<'a> = [&'a [u8]; 2];

struct Summary<'a> {
    fragment_count: usize,
    fragment_words: usize,
    separator: &'a [u8],
}

/// The place of a word in a text, and whether the query matches it.
pub(super) type Word = (Range<usize>, bool);

impl<'a> Decoration<'a> {
    pub(super) fn parse_highlight(
        &mut self,
        args: &mut Args<'a>,
        definition: &Definition,
    ) -> Result<(), Error> {
        let fields = parse_fields(args, definition)?;
        let mut tags: Tags<'a> = [b"<b>", b"</b>"];
        if args.accept("TAGS") {
            tags = [args.value("TAGS")?, args.value("TAGS")?];
        }
        self.highlight.replace((fields, tags)).map_or(Ok(()), |_| Err(repeated("HIGHLIGHT")))
    }

    pub(super) fn parse_summarize(
        &mut self,
        args: &mut Args<'a>,
        definition: &Definition,
    ) -> Result<(), Error> {
        let fields = parse_fields(args, definition)?;
        let mut summary = Summary { fragment_count: 3, fragment_words: 20, separator: b"... " };
        loop {
            if args.accept("FRAGS") {
                summary.fragment_count = args.count("FRAGS")?;
            } else if args.accept("LEN") {
                summary.fragment_words = args.count("LEN")?;
            } else if args.accept("SEPARATOR") {
                summary.separator = args.value("SEPARATOR")?;
            } else {
                break;
            }
        }
        if summary.fragment_count == 0 || summary.fragment_words == 0 {
            return Err(args::out_of_range("SUMMARIZE"));
        }
        self.summary.replace((fields, summary)).map_or(Ok(()), |_| Err(repeated("SUMMARIZE")))
    }

    pub(super) fn is_requested(&self) -> bool {
        self.highlight.is_some() || self.summary.is_some()
    }

    /// Returns the text of an attribute as the reply has it.
    pub(super) fn apply(
        &self,
        attribute: &[u8],
        text: &[u8],
        words: &[Word],
        budget: &Budget,
    ) -> Result<Vec<u8>, Error> {
        let applies = |fields: Fields<'_>| fields.is_empty() || fields.contains(&attribute);
        let highlight = self.highlight.filter(|(fields, _)| applies(fields));
        let [open, close] = highlight.map_or([&b""[..]; 2], |(_, tags)| tags);
        let summary = self.summary.as_ref().filter(|(fields, _)| applies(fields));
        let mut decorated = Vec::new();
        let mut append = |pieces: &[&[u8]]| {
            for piece in pieces {
                budget.spend_bytes(piece.len())?;
                limits::STRING_BYTES.check(decorated.len().saturating_sub(text.len()))?;
                decorated.extend_from_slice(piece);
            }
            Ok::<_, Error>(())
        };
        let mut append_marked = |span: Range<usize>, words: &[Word], ending: &[u8]| {
            let mut offset = span.start;
            for (word, _) in words.iter().filter(|(_, is_match)| *is_match) {
                append(&[&text[offset..word.start], open, &text[word.clone()], close])?;
                offset = word.end;
            }
            append(&[&text[offset..span.end], ending])
        };
        match summary {
            Some((_, summary)) if !words.is_empty() => {
                for fragment in summary.fragments(words) {
                    let span = fragment[0].0.start..fragment[fragment.len() - 1].0.end;
                    append_marked(span, fragment, summary.separator)?;
                }
            }
            _ => append_marked(0..text.len(), words, b"")?,
        }
        Ok(decorated)
    }
}

impl Summary<'_> {
    /// Returns the fragments with the most matches, in the order of the text. A text without a
    /// match is represented by its beginning.
    fn fragments<'w>(&self, words: &'w [Word]) -> Vec<&'w [Word]> {
        let len = self.fragment_words.min(words.len());
        let mut spans: Vec<Range<usize>> = Vec::new();
        for (position, _) in words.iter().enumerate().filter(|(_, (_, is_match))| *is_match) {
            let covered = spans.last().map_or(0, |span| span.end);
            if position >= covered {
                let start = position.saturating_sub(len / 2).max(covered);
                spans.push(start..words.len().min(start + len));
            }
        }
        if spans.is_empty() {
            return vec![&words[..len]];
        }
        spans.sort_by_cached_key(|span| {
            std::cmp::Reverse(words[span.clone()].iter().filter(|(_, is_match)| *is_match).count())
        });
        spans.truncate(self.fragment_count);
        spans.sort_by_key(|span| span.start);
        spans.into_iter().map(|span| &words[span]).collect()
    }
}

fn parse_fields<'a>(args: &mut Args<'a>, definition: &Definition) -> Result<Fields<'a>, Error> {
    if definition.storage_hints.iter().any(|hint| ["NOHL", "NOOFFSETS"].contains(hint)) {
        return Err(Error::invalid(
            "Cannot use highlight/summarize because NOOFFSETS or NOHL was specified at index level",
        ));
    }
    let fields = if args.accept("FIELDS") { args.list("FIELDS")? } else { &[] };
    limits::FIELDS.check(fields.len())?;
    if let Some(name) = fields.iter().find(|name| definition.field(name).is_none()) {
        let name = quoted(name);
        return Err(Error::invalid(format!("Property `{name}` is not in schema")));
    }
    Ok(fields)
}

fn repeated(option: &str) -> Error {
    Error::unsupported(format!("more than one {option}"))
}
