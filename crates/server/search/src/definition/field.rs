//! One attribute of a schema.

use super::VectorOptions;
use crate::args::{self, Args, keyword};
use crate::error::quoted;
use crate::source::Location;
use crate::{Error, KeyType};

/// An attribute: where its value is, and how the value is indexed.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// The name in queries: the one after AS, or else the identifier.
    pub(crate) name: Vec<u8>,
    pub(crate) location: Location,
    pub(crate) kind: FieldKind,
    pub(crate) is_sortable: bool,
    /// UNF: sorting does not ignore case.
    pub(crate) is_unnormalized: bool,
    pub(crate) is_indexed: bool,
    pub(crate) indexes_missing: bool,
    pub(crate) indexes_empty: bool,
    /// Only reported: suffix queries work with or without it.
    has_suffix_trie: bool,
}

/// The type of an attribute, with the options of that type.
#[derive(Clone, Debug)]
pub(crate) enum FieldKind {
    Text { weight: f64, is_stemmed: bool },
    Tag(TagOptions),
    Numeric,
    Geo,
    Vector(VectorOptions),
}

/// The options of a TAG attribute.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TagOptions {
    pub(crate) separator: Option<u8>,
    pub(crate) is_case_sensitive: bool,
}

impl Field {
    pub(super) fn parse(
        identifier: &[u8],
        args: &mut Args<'_>,
        key_type: KeyType,
    ) -> Result<Field, Error> {
        let name = if args.accept("AS") { args.value("AS")? } else { identifier };
        let Some(type_name) = args.next() else {
            return Err(Error::invalid(format!("Field `{}` does not have a type", quoted(name))));
        };
        let kind = match keyword(type_name).as_str() {
            "TEXT" => FieldKind::Text { weight: 1.0, is_stemmed: true },
            "TAG" => FieldKind::Tag(TagOptions {
                separator: (key_type == KeyType::Hash).then_some(b','),
                is_case_sensitive: false,
            }),
            "NUMERIC" => FieldKind::Numeric,
            "GEO" => FieldKind::Geo,
            "VECTOR" => FieldKind::Vector(VectorOptions::parse(args)?),
            "GEOSHAPE" => return Err(Error::unsupported("GEOSHAPE")),
            _ => {
                let name = quoted(name);
                return Err(Error::invalid(format!("Invalid field type for field `{name}`")));
            }
        };
        let mut field = Field {
            name: name.to_vec(),
            location: Location::parse(identifier, key_type)?,
            kind,
            is_sortable: false,
            is_unnormalized: false,
            is_indexed: true,
            indexes_missing: false,
            indexes_empty: false,
            has_suffix_trie: false,
        };
        while field.parse_option(args)? {}
        if field.indexes_missing && !field.is_indexed {
            return Err(Error::invalid(format!(
                "Field `{}` cannot be defined with both `NOINDEX` and `INDEXMISSING`",
                quoted(name)
            )));
        }
        // Redis normalises only the strings of hashes, and never a case-sensitive tag.
        let is_never_normalized = match field.kind {
            FieldKind::Tag(options) => options.is_case_sensitive,
            FieldKind::Numeric => true,
            _ => false,
        };
        if field.is_sortable && (is_never_normalized || key_type == KeyType::Json) {
            field.is_unnormalized = true;
        }
        Ok(field)
    }

    /// Returns false if the next argument is not an option, and so begins the next field.
    fn parse_option(&mut self, args: &mut Args<'_>) -> Result<bool, Error> {
        let has_strings = matches!(self.kind, FieldKind::Text { .. } | FieldKind::Tag(_));
        let is_vector = matches!(self.kind, FieldKind::Vector(_));
        match &mut self.kind {
            FieldKind::Text { is_stemmed, .. } if args.accept("NOSTEM") => *is_stemmed = false,
            FieldKind::Text { weight, .. } if args.accept("WEIGHT") => {
                *weight = args.number("WEIGHT")?;
                if !weight.is_finite() || *weight < 0.0 {
                    return Err(args::out_of_range("WEIGHT"));
                }
            }
            FieldKind::Text { .. } if args.accept("PHONETIC") => {
                return Err(Error::unsupported("PHONETIC"));
            }
            FieldKind::Tag(options) if args.accept("SEPARATOR") => {
                let &[separator] = args.value("SEPARATOR")? else {
                    return Err(Error::invalid("Tag separator must be a single character"));
                };
                options.separator = Some(separator);
            }
            FieldKind::Tag(options) if args.accept("CASESENSITIVE") => {
                options.is_case_sensitive = true;
            }
            _ if has_strings && args.accept("WITHSUFFIXTRIE") => self.has_suffix_trie = true,
            _ if has_strings && args.accept("INDEXEMPTY") => self.indexes_empty = true,
            _ if args.accept("INDEXMISSING") => self.indexes_missing = true,
            _ if !is_vector && args.accept("SORTABLE") => self.is_sortable = true,
            _ if self.is_sortable && args.accept("UNF") => self.is_unnormalized = true,
            _ if !is_vector && args.accept("NOINDEX") => self.is_indexed = false,
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn write_args(&self, args: &mut Vec<Vec<u8>>) {
        args.extend([self.location.identifier.clone(), "AS".into(), self.name.clone()]);
        args.push(self.kind.name().into());
        match &self.kind {
            FieldKind::Text { weight, .. } => {
                args.extend(["WEIGHT".into(), weight.to_string().into()]);
            }
            FieldKind::Tag(TagOptions { separator: Some(separator), .. }) => {
                args.extend(["SEPARATOR".into(), vec![*separator]]);
            }
            FieldKind::Vector(options) => options.write_args(args),
            _ => {}
        }
        args.extend(self.flags().into_iter().map(Vec::from));
    }

    /// Returns the options without a value, in the order of FT.INFO.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let is_case_sensitive =
            matches!(self.kind, FieldKind::Tag(options) if options.is_case_sensitive);
        let flags = [
            ("CASESENSITIVE", is_case_sensitive),
            ("SORTABLE", self.is_sortable),
            ("UNF", self.is_unnormalized),
            ("NOSTEM", matches!(self.kind, FieldKind::Text { is_stemmed: false, .. })),
            ("NOINDEX", !self.is_indexed),
            ("WITHSUFFIXTRIE", self.has_suffix_trie),
            ("INDEXEMPTY", self.indexes_empty),
            ("INDEXMISSING", self.indexes_missing),
        ];
        flags.into_iter().filter(|&(_, is_set)| is_set).map(|(flag, _)| flag).collect()
    }

    /// Returns whether sorting and grouping see the value in lower case.
    pub(crate) fn sorts_in_lowercase(&self) -> bool {
        self.is_sortable && !self.is_unnormalized
    }
}

impl FieldKind {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            FieldKind::Text { .. } => "TEXT",
            FieldKind::Tag(_) => "TAG",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Geo => "GEO",
            FieldKind::Vector(_) => "VECTOR",
        }
    }
}
