//! The definition of an index: the arguments of FT.CREATE and FT.ALTER.

mod field;
mod from_info;
mod vector_field;

use std::sync::Arc;

pub(crate) use self::field::{Field, FieldKind, TagOptions};
pub(crate) use self::vector_field::VectorOptions;
use crate::args::{self, Args, keyword};
use crate::error::quoted;
use crate::expression::Expression;
use crate::language::{Language, StopWords};
use crate::source::{Form, Location, Source};
use crate::{Budget, Document, Error, KeyType, limits, words};

/// Redis saves memory with these options. Holdfast reports them and indexes as usual.
const STORAGE_HINTS: [&str; 5] = ["NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL", "MAXTEXTFIELDS"];

/// Which keys an index covers, and how it indexes their fields.
#[derive(Clone, Debug)]
pub struct Definition {
    name: Vec<u8>,
    key_type: KeyType,
    prefixes: Vec<Vec<u8>>,
    pub(crate) filter: Option<Filter>,
    pub(crate) language: Language,
    pub(crate) language_field: Option<Location>,
    pub(crate) score: f64,
    pub(crate) score_field: Option<Location>,
    pub(crate) payload_field: Option<Location>,
    pub(crate) storage_hints: Vec<&'static str>,
    pub(crate) stop_words: StopWords,
    pub(crate) fields: Vec<Field>,
}

/// The options that can be parsed only once the key type and the schema are known.
#[derive(Default)]
struct Deferred<'a> {
    filter: Option<&'a [u8]>,
    language_field: Option<&'a [u8]>,
    score_field: Option<&'a [u8]>,
    payload_field: Option<&'a [u8]>,
}

impl Definition {
    /// Parses the arguments of FT.CREATE, from the index name on.
    pub fn parse(args: &[&[u8]]) -> Result<Definition, Error> {
        let mut args = Args::new(args);
        let mut definition = Definition {
            name: args.value("the index name")?.to_vec(),
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            filter: None,
            language: Language::ENGLISH,
            language_field: None,
            score: 1.0,
            score_field: None,
            payload_field: None,
            storage_hints: Vec::new(),
            stop_words: StopWords::Default,
            fields: Vec::new(),
        };
        let mut deferred = Deferred::default();
        while !args.accept("SCHEMA") {
            definition.parse_option(&mut args, &mut deferred)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        definition.storage_hints.sort_unstable();
        definition.storage_hints.dedup();
        definition.parse_fields(&mut args)?;

        let key_type = definition.key_type;
        let locate = |name: Option<&[u8]>| name.map(|name| Location::parse(name, key_type));
        definition.language_field = locate(deferred.language_field).transpose()?;
        definition.score_field = locate(deferred.score_field).transpose()?;
        definition.payload_field = locate(deferred.payload_field).transpose()?;
        if let Some(text) = deferred.filter {
            definition.filter = Some(Filter::parse(text, &definition)?);
        }
        Ok(definition)
    }

    /// Returns the definition after FT.ALTER, given the arguments after the index name.
    pub fn altered(&self, args: &[&[u8]]) -> Result<Definition, Error> {
        let mut args = Args::new(args);
        if args.accept("SKIPINITIALSCAN") {
            return Err(Error::unsupported("SKIPINITIALSCAN"));
        }
        if !args.accept("SCHEMA") {
            return Err(Error::invalid("ALTER must be followed by SCHEMA"));
        }
        if !args.accept("ADD") {
            return Err(Error::invalid("Unknown action passed to ALTER SCHEMA"));
        }
        let mut altered = self.clone();
        altered.parse_fields(&mut args)?;
        // Parsing again resolves the names in FILTER with the new schema. It also proves that the
        // stored form can be loaded: a field named like an option would be read as that option.
        let stored = altered.to_args();
        let reloaded = Definition::from_args(&stored);
        reloaded.ok().filter(|reloaded| reloaded.to_args() == stored).ok_or_else(|| {
            Error::invalid("ERR a field cannot have the name of an option of the field before it")
        })
    }

    /// Returns canonical arguments from which [`parse`](Self::parse) makes the same definition.
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut args = vec![self.name.clone(), "ON".into(), self.key_type_name().into()];
        args.extend(["PREFIX".into(), self.prefixes.len().to_string().into()]);
        args.extend(self.prefixes.iter().cloned());
        if let Some(filter) = &self.filter {
            args.extend(["FILTER".into(), filter.text.clone()]);
        }
        args.extend(["LANGUAGE".into(), self.language.name.into()]);
        args.extend(["SCORE".into(), self.score.to_string().into()]);
        for (option, location) in self.special_fields() {
            args.extend([option.into(), location.identifier.clone()]);
        }
        args.extend(self.storage_hints.iter().map(|&hint| hint.into()));
        if let StopWords::Listed(words) = &self.stop_words {
            args.extend(["STOPWORDS".into(), words.len().to_string().into()]);
            args.extend(words.iter().cloned());
        }
        args.push("SCHEMA".into());
        for field in &self.fields {
            field.write_args(&mut args);
        }
        args
    }

    /// Parses the result of [`to_args`](Self::to_args).
    pub(crate) fn from_args(args: &[Vec<u8>]) -> Result<Definition, Error> {
        Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice)))
    }

    pub(crate) fn digest(&self) -> u64 {
        let mut encoded = Vec::new();
        let args = self.to_args();
        wire::request::encode::<[u8]>(
            &Vec::from_iter(args.iter().map(Vec::as_slice)),
            &mut encoded,
        );
        siphasher::sip::SipHasher13::new().hash(&encoded)
    }

    /// Returns the name of the index.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Returns the type of the keys that are indexed.
    pub fn key_type(&self) -> KeyType {
        self.key_type
    }

    /// Returns the prefixes of the keys. An index without PREFIX has the empty one.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        &self.prefixes
    }

    /// Returns whether `key` has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Finds an attribute and its position in the schema.
    pub(crate) fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }

    /// Returns the TEXT fields. A field's place among them is its bit in a set of fields.
    pub(crate) fn text_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| matches!(field.kind, FieldKind::Text { .. }))
    }

    pub(crate) fn key_type_name(&self) -> &'static str {
        match self.key_type {
            KeyType::Hash => "HASH",
            KeyType::Json => "JSON",
        }
    }

    /// Returns the options that name a field with a document's language, score or payload.
    pub(crate) fn special_fields(&self) -> impl Iterator<Item = (&'static str, &Location)> {
        let fields = [
            ("LANGUAGE_FIELD", &self.language_field),
            ("SCORE_FIELD", &self.score_field),
            ("PAYLOAD_FIELD", &self.payload_field),
        ];
        fields.into_iter().filter_map(|(option, location)| Some((option, location.as_ref()?)))
    }

    fn parse_option<'a>(
        &mut self,
        args: &mut Args<'a>,
        deferred: &mut Deferred<'a>,
    ) -> Result<(), Error> {
        let arg = args.next().ok_or_else(|| Error::invalid("No schema found"))?;
        let option = keyword(arg);
        match option.as_str() {
            "ON" => {
                let types = [("HASH", KeyType::Hash), ("JSON", KeyType::Json)];
                self.key_type = args::lookup(&types, args.value("ON")?)
                    .ok_or_else(|| Error::invalid("Invalid rule type"))?;
            }
            "PREFIX" => {
                self.prefixes = args.list("PREFIX")?.iter().map(|prefix| prefix.to_vec()).collect();
            }
            "FILTER" => deferred.filter = Some(args.value(&option)?),
            "LANGUAGE" => self.language = Language::parse(args.value(&option)?)?,
            "LANGUAGE_FIELD" => deferred.language_field = Some(args.value(&option)?),
            "SCORE" => {
                self.score = args.number(&option)?;
                if !(0.0..=1.0).contains(&self.score) {
                    return Err(Error::invalid("Invalid score"));
                }
            }
            "SCORE_FIELD" => deferred.score_field = Some(args.value(&option)?),
            "PAYLOAD_FIELD" => deferred.payload_field = Some(args.value(&option)?),
            "STOPWORDS" => {
                let listed = args.list(&option)?.iter();
                let listed = listed.map(|word| words::lowercase(word).into_owned());
                self.stop_words = StopWords::Listed(listed.collect());
            }
            "TEMPORARY" | "SKIPINITIALSCAN" | "INDEXALL" | "ASYNC" => {
                return Err(Error::Unsupported(option));
            }
            _ => {
                let hint = STORAGE_HINTS.into_iter().find(|hint| *hint == option);
                self.storage_hints.push(hint.ok_or_else(|| args::unknown(arg))?);
            }
        }
        Ok(())
    }

    fn parse_fields(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        if args.peek().is_none() {
            return Err(Error::invalid("Fields arguments are missing"));
        }
        while let Some(identifier) = args.next() {
            let field = Field::parse(identifier, args, self.key_type)?;
            if self.field(&field.name).is_some() {
                let name = quoted(&field.name);
                return Err(Error::DuplicateField(name.into()));
            }
            self.fields.push(field);
            limits::FIELDS.check(self.fields.len())?;
        }
        limits::TEXT_FIELDS.check(self.text_fields().count())
    }
}

/// The FILTER of a definition.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(crate) text: Vec<u8>,
    expression: Expression,
    /// The properties that the expression reads, by their position in its row.
    sources: Vec<Source>,
}

impl Filter {
    fn parse(text: &[u8], definition: &Definition) -> Result<Filter, Error> {
        let mut sources = Vec::new();
        let expression = Expression::parse(text, &mut |name| {
            sources.push(Source::named(name, definition)?);
            Ok(sources.len() - 1)
        })?;
        Ok(Filter { text: text.to_vec(), expression: expression.tolerate_missing(), sources })
    }

    /// Returns whether the document passes. It does not if the expression fails.
    pub(crate) fn accepts(&self, key: &Arc<[u8]>, document: &Document, budget: &Budget) -> bool {
        // As in Redis, the filter sees every field of a hash as a string.
        let form = if document.key_type() == KeyType::Hash { Form::Verbatim } else { Form::Typed };
        let read = |source: &Source| source.read(key, document, form, budget);
        let row: Result<Vec<_>, _> = self.sources.iter().map(read).collect();
        row.and_then(|row| self.expression.evaluate(&row, budget))
            .is_ok_and(|value| value.is_true())
    }
}
