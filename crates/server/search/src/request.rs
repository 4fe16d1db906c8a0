//! The query and the options that FT.SEARCH and FT.AGGREGATE have in common.

use std::collections::BTreeMap;

use crate::args::{self, Args, keyword};
use crate::error::quoted;
use crate::language::Language;
use crate::partial::Scope;
use crate::plan::Scorer;
use crate::query::ALL_FIELDS;
use crate::source::Form;
use crate::{Budget, Definition, Error};

const DIALECT_MAX: usize = 4;

/// What selects and scores the documents of a command.
pub(crate) struct Request<'a> {
    pub(crate) query: &'a [u8],
    pub(crate) parameters: BTreeMap<&'a [u8], &'a [u8]>,
    pub(crate) dialect: usize,
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    pub(crate) language: Language,
    /// INFIELDS, as a bit for each TEXT field.
    pub(crate) fields: u128,
    pub(crate) keys: Option<&'a [&'a [u8]]>,
    pub(crate) slop: Option<u32>,
    pub(crate) is_in_order: bool,
    pub(crate) scorer: Scorer,
    pub(crate) tanh_factor: f64,
    pub(crate) payload: Option<&'a [u8]>,
    pub(crate) scope: Scope<'a>,
}

impl<'a> Request<'a> {
    /// Begins a command, and reads its query.
    pub(crate) fn begin(
        args: &'a [&'a [u8]],
        definition: &Definition,
        scope: Scope<'a>,
        budget: &mut Budget,
    ) -> Result<(Request<'a>, Args<'a>), Error> {
        budget.begin_command();
        budget.spend(50 + args.len() * (4 + definition.fields.len() / 4))?;
        let mut args = Args::new(args);
        let request = Request {
            query: args.next().ok_or_else(|| Error::invalid("No query string provided"))?,
            parameters: BTreeMap::new(),
            dialect: 1,
            is_verbatim: false,
            keeps_stop_words: false,
            language: definition.language,
            fields: ALL_FIELDS,
            keys: None,
            slop: None,
            is_in_order: false,
            scorer: Scorer::Bm25Std,
            tanh_factor: 4.0,
            payload: None,
            scope,
        };
        Ok((request, args))
    }

    /// Parses the option `arg`, which the command does not know itself.
    pub(crate) fn parse_option(
        &mut self,
        arg: &[u8],
        args: &mut Args<'a>,
        definition: &Definition,
        budget: &Budget,
    ) -> Result<(), Error> {
        let option = keyword(arg);
        match option.as_str() {
            "PARAMS" => self.parse_parameters(args.list(&option)?)?,
            "DIALECT" => {
                let dialect = args.count(&option).ok();
                let dialect = dialect.filter(|dialect| (1..=DIALECT_MAX).contains(dialect));
                self.dialect = dialect.ok_or_else(|| {
                    Error::invalid("DIALECT requires a non negative integer >=1 and <= 4")
                })?;
            }
            "TIMEOUT" => budget.set_timeout(args.count(&option)? as u64),
            "VERBATIM" => self.is_verbatim = true,
            "NOSTOPWORDS" => self.keeps_stop_words = true,
            "LANGUAGE" => self.language = Language::parse(args.value(&option)?)?,
            "INFIELDS" => {
                let names = args.list(&option)?;
                let bits = definition.text_fields().enumerate();
                let bits = bits.filter(|(_, field)| names.contains(&&*field.name));
                let fields = bits.fold(0, |fields, (bit, _)| fields | 1 << bit);
                self.fields = if names.is_empty() { ALL_FIELDS } else { fields };
            }
            "INKEYS" => self.keys = Some(args.list(&option)?),
            "SLOP" if args.accept("-1") => self.slop = None,
            "SLOP" => self.slop = Some(args.count(&option)?.try_into().unwrap_or(u32::MAX)),
            "INORDER" => self.is_in_order = true,
            "SCORER" => {
                self.scorer = Scorer::parse(args.value(&option)?)?;
                // Each shard or layer would give its own best match the score 1.
                let is_normalised = self.scorer == Scorer::Bm25StdNorm;
                if is_normalised && self.scope.slots.is_some() {
                    return Err(Error::unsupported("SCORER BM25STD.NORM in a cluster"));
                } else if is_normalised && self.scope.replaced.is_some() {
                    // The query waits for the end of the overlay, as a long one does.
                    return Err(Error::OutOfSteps);
                }
            }
            "BM25STD_TANH_FACTOR" => match args.count(&option)? {
                factor @ 1..=10_000 => self.tanh_factor = factor as f64,
                _ => return Err(args::out_of_range(&option)),
            },
            "PAYLOAD" => self.payload = Some(args.value(&option)?),
            // WITHOUTCOUNT allows an inexact total, and the exact one is always known.
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            "FORMAT" if args.accept("STRING") => {}
            "FORMAT" | "EXPANDER" => {
                let value = quoted(args.value(&option)?);
                return Err(Error::unsupported(format!("{option} {value}")));
            }
            "EXPLAINSCORE" => return Err(Error::Unsupported(option)),
            _ => return Err(args::unknown(arg)),
        }
        Ok(())
    }

    /// Returns the form in which a reply has the values of a document.
    pub(crate) fn reply_form(&self) -> Form {
        if self.dialect >= 3 { Form::AllMatches } else { Form::Verbatim }
    }

    fn parse_parameters(&mut self, list: &[&'a [u8]]) -> Result<(), Error> {
        let (pairs, []) = list.as_chunks() else {
            return Err(Error::invalid("Parameters must be specified in PARAM VALUE pairs"));
        };
        for &[name, value] in pairs {
            if self.parameters.insert(name, value).is_some() {
                return Err(Error::invalid(format!("Duplicate parameter `{}`", quoted(name))));
            }
        }
        Ok(())
    }
}
