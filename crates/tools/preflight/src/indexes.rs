//! Derives the FT.CREATE of a search index from FT.INFO, because no snapshot of Redis or Valkey
//! brings its indexes to Holdfast.

use crate::report::{Check, Finding, Severity};
use search::Definition;
use wire::value::Value;
use wire::words;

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

/// The finding for an index, from the reply to FT.INFO in RESP2.
pub(crate) fn assess(name: &str, info: &Value, in_cluster: bool) -> Finding {
    let blocker = |message: String, next_step| {
        Check::Modules.finding(Severity::Blocker, name, message, next_step)
    };
    if in_cluster {
        let next_step = "A Holdfast cluster has no search. Migrate to a replica set instead.";
        return blocker("is a search index".into(), next_step);
    }
    let next_step = "Define the index without that feature, or stop using it.";
    let Some(args) = create_arguments(name, info.items()) else {
        return blocker("is a search index whose FT.INFO is not understood".into(), next_step);
    };
    if let Err(error) = Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice))) {
        return blocker(format!("is a search index that Holdfast rejects: {error}"), next_step);
    }
    let message = format!("is a search index: FT.CREATE {}", command_line(&args));
    let next_step = "A snapshot does not bring an index. Run this command, and any FT.ALIASADD, \
                     on the Holdfast primary before applications query it.";
    Check::Modules.finding(Severity::Warning, name, message, next_step)
}

fn create_arguments(name: &str, info: &[Value]) -> Option<Words> {
    let definition = entry(info, "index_definition")?.items();
    let mut args = vec![name.into(), b"ON".into(), word(entry(definition, "key_type")?)?];
    args.extend(counted("PREFIX", all_words(entry(definition, "prefixes")?.items())?));
    for (name, option) in DEFINITION_OPTIONS {
        if let Some(value) = entry(definition, name) {
            args.extend([option.into(), word(value)?]);
        }
    }
    args.extend(all_words(entry(info, "index_options").map_or_default(Value::items))?);
    if let Some(list) = entry(info, "stopwords_list") {
        args.extend(counted("STOPWORDS", all_words(list.items())?));
    }
    args.push(b"SCHEMA".into());
    for attribute in entry(info, "attributes")?.items() {
        args.extend(field(&all_words(attribute.items())?)?);
    }
    Some(args)
}

/// A field of the schema. FT.INFO names its options as FT.CREATE does, except those of a vector.
fn field(attribute: &[Vec<u8>]) -> Option<Words> {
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

/// The arguments as the prompt of `holdfast cli` reads them.
fn command_line(args: &[Vec<u8>]) -> String {
    let mut line = Vec::new();
    for arg in args {
        if words::needs_quotes(arg) {
            words::quote(arg, &mut line);
        } else {
            line.extend_from_slice(arg);
        }
        line.push(b' ');
    }
    String::from_utf8_lossy(line.trim_ascii_end()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use search::{Index, Progress};
    use wire::reply::{Protocol, Reply};

    fn definition(line: &str) -> Definition {
        let args = words::split(line.as_bytes()).unwrap();
        Definition::parse(&Vec::from_iter(args.iter().map(Vec::as_slice))).unwrap()
    }

    fn info_of(line: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        let progress = Progress { is_indexing: false, fraction_indexed: 1.0, cursors: 0 };
        Index::new(definition(line), [0; 16])
            .info(progress, &mut Reply::new(&mut bytes, Protocol::Resp2));
        bytes
    }

    fn assess_reply(reply: &[u8], in_cluster: bool) -> Finding {
        assess("books", &wire::value::decode(reply).unwrap().unwrap().0, in_cluster)
    }

    #[test]
    fn the_printed_command_creates_the_same_index() {
        for line in [
            "books SCHEMA title TEXT WEIGHT 2 NOSTEM SORTABLE tags TAG SEPARATOR ; CASESENSITIVE",
            "books PREFIX 2 'a b' c FILTER '@year > 5' STOPWORDS 1 the SCHEMA year NUMERIC at GEO",
            "books ON JSON LANGUAGE german SCHEMA $.tags[*] AS tags TAG INDEXMISSING \
             $.v AS v VECTOR HNSW 8 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 8 INDEXMISSING",
        ] {
            let finding = assess_reply(&info_of(line), false);
            assert_eq!(finding.severity, Severity::Warning, "{}", finding.message);
            let printed = finding.message.split_once("FT.CREATE ").unwrap().1;
            assert_eq!(definition(printed).to_args(), definition(line).to_args(), "{printed}");
        }
    }

    #[test]
    fn an_index_that_cannot_be_created_is_a_blocker() {
        let info = String::from_utf8(info_of("books SCHEMA area GEO")).unwrap();
        assert_eq!(assess_reply(info.as_bytes(), true).severity, Severity::Blocker);
        assert_eq!(assess_reply(b"*0\r\n", false).severity, Severity::Blocker);
        let shape = info.replace("$3\r\nGEO\r\n", "+GEOSHAPE\r\n").replace("+GEO\r", "+GEOSHAPE\r");
        let finding = assess_reply(shape.as_bytes(), false);
        assert_eq!(finding.severity, Severity::Blocker);
        assert!(finding.message.contains("GEOSHAPE"), "{}", finding.message);
    }
}
