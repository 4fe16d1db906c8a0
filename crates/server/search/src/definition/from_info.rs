//! Derives a definition from the FT.INFO of Redis or Valkey.

use wire::value::Value;

use super::Definition;
use crate::Error;

type Words = Vec<Vec<u8>>;

/// The entries of `index_definition` that are options of FT.CREATE.
const DEFINITION_OPTIONS: [(&str, &str); 6] = [
    ("filter", "FILTER"),
    ("default_language", "LANGUAGE"),
    ("language_field", "LANGUAGE_FIELD"),
    ("default_score", "SCORE"),
    ("score_field", "SCORE_FIELD"),
    ("payload_field", "PAYLOAD_FIELD"),
];

/// The entries of an attribute in Valkey's FT.INFO that are 0 or 1, and their options.
const VALKEY_FLAGS: [(&str, &str); 5] = [
    ("CASESENSITIVE", "CASESENSITIVE"),
    ("NO_STEM", "NOSTEM"),
    ("WITH_SUFFIX_TRIE", "WITHSUFFIXTRIE"),
    ("SORTABLE", "SORTABLE"),
    ("UNF", "UNF"),
];

impl Definition {
    /// Reads the reply to FT.INFO in RESP2.
    pub fn from_info(name: &[u8], info: &Value) -> Result<Definition, Error> {
        let args = create_arguments(name, info.items());
        Definition::from_args(&args.ok_or_else(|| Error::invalid("its FT.INFO is not understood"))?)
    }
}

fn create_arguments(name: &[u8], info: &[Value]) -> Option<Words> {
    let definition = entry(info, "index_definition")?.items();
    let mut args = vec![name.into(), b"ON".into(), word(entry(definition, "key_type")?)?];
    args.extend(counted("PREFIX", all_words(entry(definition, "prefixes")?.items())?));
    for (name, option) in DEFINITION_OPTIONS {
        // Valkey reports an empty `score_field` if there is none.
        if let Some(value) = entry(definition, name).and_then(word).filter(|word| !word.is_empty())
        {
            args.extend([option.into(), value]);
        }
    }
    if let Some(language) = entry(info, "language") {
        args.extend([b"LANGUAGE".into(), word(language)?]);
    }
    args.extend(all_words(entry(info, "index_options").map_or_default(Value::items))?);
    if let Some(list) = entry(info, "stopwords_list").or(entry(info, "stop_words")) {
        args.extend(counted("STOPWORDS", all_words(list.items())?));
    }
    args.push(b"SCHEMA".into());
    let is_valkey = entry(info, "backfill_in_progress").is_some();
    for attribute in entry(info, "attributes")?.items().iter().map(Value::items) {
        args.extend(if is_valkey {
            valkey_field(attribute)?
        } else {
            redis_field(&all_words(attribute)?)?
        });
    }
    Some(args)
}

/// Redis names the options of a field as FT.CREATE does, except those of a vector.
fn redis_field(attribute: &[Vec<u8>]) -> Option<Words> {
    let [_, identifier, _, alias, _, kind, options @ ..] = attribute else { return None };
    let mut args = vec![identifier.clone(), b"AS".into(), alias.clone(), kind.clone()];
    if kind != b"VECTOR" {
        // The default separator of a JSON field is none, which FT.CREATE cannot name.
        let none =
            options.windows(2).position(|pair| pair[0] == b"SEPARATOR" && pair[1].is_empty());
        let is_kept = |index: &usize| none.is_none_or(|at| !(at..at + 2).contains(index));
        args.extend((0..options.len()).filter(is_kept).map(|index| options[index].clone()));
        return Some(args);
    }
    let [_, algorithm, rest @ ..] = options else { return None };
    let flags = rest.iter().position(|word| word == b"INDEXMISSING").unwrap_or(rest.len());
    let mut attributes = rest[..flags].to_vec();
    for name in attributes.iter_mut().step_by(2) {
        *name = if name == b"data_type" { b"TYPE".into() } else { name.to_ascii_uppercase() };
    }
    args.extend(counted(algorithm, attributes));
    args.extend_from_slice(&rest[flags..]);
    Some(args)
}

fn valkey_field(attribute: &[Value]) -> Option<Words> {
    let text = |pairs, name| entry(pairs, name).and_then(word);
    let [identifier, alias, kind] =
        ["identifier", "attribute", "type"].map(|name| text(attribute, name));
    let mut args = vec![identifier?, b"AS".into(), alias?, kind?];
    let options = |pairs, names: &[(&'static str, &str)]| {
        let given =
            names.iter().filter_map(|&(name, option)| Some([option.into(), text(pairs, name)?]));
        Words::from_iter(given.flatten())
    };
    if let Some(index) = entry(attribute, "index").map(Value::items) {
        let algorithm = entry(index, "algorithm")?.items();
        let shape =
            [("data_type", "TYPE"), ("dimensions", "DIM"), ("distance_metric", "DISTANCE_METRIC")];
        let graph =
            [("m", "M"), ("ef_construction", "EF_CONSTRUCTION"), ("ef_runtime", "EF_RUNTIME")];
        let parameters = [options(index, &shape), options(algorithm, &graph)].concat();
        args.extend(counted(text(algorithm, "name")?, parameters));
    }
    args.extend(options(attribute, &[("SEPARATOR", "SEPARATOR"), ("WEIGHT", "WEIGHT")]));
    let flags = VALKEY_FLAGS
        .iter()
        .filter(|(name, _)| text(attribute, name).is_some_and(|flag| flag == b"1"));
    args.extend(flags.map(|&(_, option)| option.into()));
    Some(args)
}

/// The value that follows a name in a flat list of pairs.
fn entry<'v>(pairs: &'v [Value], name: &str) -> Option<&'v Value> {
    let mut pairs = pairs.as_chunks().0.iter();
    pairs.find(|[key, _]| key.as_bytes() == Some(name.as_bytes())).map(|[_, value]| value)
}

fn word(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::Integer(number) => Some(number.to_string().into_bytes()),
        _ => value.as_bytes().map(Vec::from),
    }
}

fn all_words(values: &[Value]) -> Option<Words> {
    values.iter().map(word).collect()
}

fn counted(keyword: impl AsRef<[u8]>, words: Words) -> Words {
    [vec![keyword.as_ref().into(), words.len().to_string().into_bytes()], words].concat()
}
