//! Definitions, and which keys an index keeps.

use super::*;
use crate::Progress;

fn info(index: &Index, protocol: Protocol) -> String {
    let progress = Progress { is_indexing: false, fraction_indexed: 1.0, cursors: 0 };
    render(protocol, |reply| {
        crate::View { index, overlay: None }.info(progress, reply);
        Ok(())
    })
}

/// RDB files hold these arguments, so their form must stay readable.
#[test]
fn the_canonical_arguments_make_the_same_definition() {
    let definition = define(
        "nohl prefix 2 a: b: filter @n>1 language French score 0.5 score_field s stopwords 1 The \
         schema t text nostem weight 2.5 sortable u as SORTABLE tag separator ; casesensitive \
         indexempty n numeric sortable noindex g geo indexmissing \
         v vector hnsw 10 dim 3 type float16 distance_metric ip m 4 initial_cap 9",
    );
    let args = definition.unwrap().to_args();
    let expected = "idx ON HASH PREFIX 2 a: b: FILTER @n>1 LANGUAGE french SCORE 0.5 \
        SCORE_FIELD s NOHL STOPWORDS 1 the SCHEMA t AS t TEXT WEIGHT 2.5 SORTABLE NOSTEM \
        u AS SORTABLE TAG SEPARATOR ; CASESENSITIVE INDEXEMPTY \
        n AS n NUMERIC SORTABLE UNF NOINDEX g AS g GEO INDEXMISSING v AS v VECTOR HNSW 14 \
        TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP M 4 EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.01";
    assert_eq!(args, split(expected));
    assert_eq!(Definition::parse(&slices(&args)).unwrap().to_args(), args);
}

#[test]
fn altering_adds_fields() {
    let definition = define("SCHEMA t TEXT").unwrap();
    let alter = |line| definition.altered(&slices(&split(line))).map(|altered| altered.to_args());
    assert_eq!(
        alter("SCHEMA ADD n NUMERIC"),
        Ok(define("SCHEMA t TEXT n NUMERIC").unwrap().to_args())
    );
    assert_eq!(alter("SCHEMA ADD t TAG").unwrap_err().to_string(), "Duplicate field in schema - t");
    // The stored arguments would read this name as an option of the field before it.
    assert!(alter("SCHEMA ADD sortable TAG").is_err());
}

#[test]
fn info_describes_the_schema() {
    let index = create(
        "ON JSON PREFIX 1 p: SCHEMA $.t AS t TAG INDEXMISSING \
         $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC COSINE",
    );
    assert!(info(&index, Protocol::Resp2).starts_with(
        "[index_name idx index_options [] index_definition [key_type JSON prefixes [p:] \
         default_score 1 indexes_all false] attributes [[identifier $.t attribute t type TAG \
         SEPARATOR  INDEXMISSING] [identifier $.v attribute v type VECTOR algorithm FLAT \
         data_type FLOAT32 dim :3 distance_metric COSINE]] num_docs :0 "
    ));
    assert!(info(&index, Protocol::Resp3).contains("type TAG SEPARATOR  flags [INDEXMISSING]}"));
}

#[test]
fn a_document_that_cannot_be_indexed_removes_its_key_and_stays_due() {
    let mut index = create("FILTER !(@state=='gone') SCHEMA n NUMERIC t TAG");
    let replacements = [hash(&[("n", "many")]), hash(&[("state", "gone")]), json("{}")];
    for (replacement, due) in replacements.into_iter().zip([Some(5), Some(5), None]) {
        index.put(b"k", hash(&[("n", "1"), ("t", "x")]), Some(9));
        assert_eq!(index.len(), 1);
        index.put(b"k", replacement, Some(5));
        assert_eq!(search(&index, "@t:{x} | @n:[1 1]", ""), "[:0]");
        assert_eq!(index.next_due(), due);
    }
    assert!(info(&index, Protocol::Resp2).contains(
        "[indexing failures :1 last indexing error Invalid numeric value: 'many' \
         last indexing error key k]"
    ));
}

#[test]
fn keys_are_due_in_order() {
    let mut index = create("SCHEMA t TAG");
    for (key, due) in
        [(b"a", Some(1)), (b"b", Some(3)), (b"c", Some(2)), (b"d", Some(0)), (b"a", None)]
    {
        index.put(key, hash(&[]), due);
    }
    index.remove(b"d");
    assert_eq!(
        [index.pop_due(), index.pop_due(), index.pop_due()],
        [Some("c".into()), Some("b".into()), None]
    );
    assert_eq!(index.len(), 3);
}

#[test]
fn an_unchanged_text_is_not_indexed_again_and_removal_frees_it() {
    let mut index = create("SCHEMA t TEXT n NUMERIC tags TAG");
    let text: String = (0..1000).map(|number| format!("word{number} ")).collect();
    let first = index.put(b"k", hash(&[("t", &text), ("n", "1"), ("tags", "B, a")]), None);
    let second = index.put(b"k", hash(&[("t", &text), ("n", "2"), ("tags", "B, a")]), None);
    assert!(second * 20 < first, "{second} of {first}");
    let tags =
        render(Protocol::Resp2, |reply| index.tag_values(b"tags", &mut Budget::new(99), reply));
    assert_eq!(tags, "[a b]");
    let full = index.footprint();
    index.remove(b"k");
    assert!(index.footprint() * 20 < full);
}

#[test]
fn the_info_of_valkey_gives_its_definition() {
    use wire::value::Value;
    fn parse<'w>(words: &mut impl Iterator<Item = &'w str>) -> Option<Value> {
        Some(match words.next().filter(|word| *word != "]")? {
            "[" => Value::Array(std::iter::from_fn(|| parse(words)).collect()),
            "''" => Value::Simple(Vec::new()),
            word => word.parse().map_or(Value::Simple(word.into()), Value::Integer),
        })
    }
    let info = "[ index_name idx index_definition [ key_type HASH prefixes [ a: ] default_score 1 \
        score_field '' ] attributes [ \
        [ identifier t attribute title user_indexed_memory 9 type TEXT WITH_SUFFIX_TRIE 0 \
          NO_STEM 1 WEIGHT 2 SORTABLE 1 UNF 1 ] \
        [ identifier g attribute g type TAG SEPARATOR ; CASESENSITIVE 1 size 3 ] \
        [ identifier n attribute n type NUMERIC size 3 SORTABLE 0 ] \
        [ identifier v attribute v type VECTOR index [ capacity 9 dimensions 3 distance_metric IP \
          size 0 data_type FLOAT32 algorithm [ name HNSW m 8 ef_construction 50 ef_runtime 20 ] \
        ] ] ] backfill_in_progress 0 stop_words [ the ] language german ]";
    let info = parse(&mut info.split_whitespace()).unwrap();
    let expected = define(
        "PREFIX 1 a: LANGUAGE german STOPWORDS 1 the SCHEMA t AS title TEXT WEIGHT 2 NOSTEM \
         SORTABLE UNF g TAG SEPARATOR ; CASESENSITIVE n NUMERIC v VECTOR HNSW 12 TYPE FLOAT32 \
         DIM 3 DISTANCE_METRIC IP M 8 EF_CONSTRUCTION 50 EF_RUNTIME 20",
    );
    assert_eq!(
        Definition::from_info(b"idx", &info).unwrap().to_args(),
        expected.unwrap().to_args()
    );
}
