//! Malformed, unsupported and oversized commands get an error.

use super::*;

fn index() -> Index {
    let schema = "SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC p GEO \
        v VECTOR HNSW 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2";
    let document = |n| hash(&[("t", "x é yy x"), ("g", "x,y"), ("n", n), ("p", "1,1"), ("v", n)]);
    filled(schema, ["1", "2", "3"].map(document))
}

#[test]
fn what_is_not_implemented_is_named() {
    let definitions = [
        ("TEMPORARY 5 SCHEMA t TEXT", "TEMPORARY"),
        ("SKIPINITIALSCAN SCHEMA t TEXT", "SKIPINITIALSCAN"),
        ("LANGUAGE chinese SCHEMA t TEXT", "LANGUAGE chinese"),
        ("SCHEMA t TEXT PHONETIC dm:en", "PHONETIC"),
        ("SCHEMA t GEOSHAPE", "GEOSHAPE"),
        ("SCHEMA t VECTOR SVS-VAMANA 0", "SVS-VAMANA"),
    ];
    for (line, option) in definitions {
        assert_eq!(define(line).unwrap_err().to_string(), format!("ERR {option} is not supported"));
    }
    for option in ["EXPLAINSCORE", "FORMAT EXPAND", "EXPANDER SYNONYM"] {
        assert_eq!(search(&index(), "x", option), format!("-ERR {option} is not supported"));
    }
    assert_eq!(search(&index(), "x", "FASTER"), "-Unknown argument `FASTER`");
    assert_eq!(search(&index(), "(x", ""), "-Syntax error at offset 2 near (x");
}

#[test]
fn oversized_commands_meet_a_limit() {
    let index = index();
    for dialect in ["DIALECT 1", "DIALECT 2"] {
        for operator in ["(", "-", "~", "@t:", "x|"] {
            let reply = search(&index, &operator.repeat(200_000), dialect);
            assert!(reply.starts_with("-ERR too many"), "{operator}: {reply}");
        }
        let deepest = format!("{}x{}", "(x|yy ".repeat(127), ")".repeat(127));
        assert_eq!(search(&index, &deepest, &format!("NOCONTENT SLOP 9 {dialect}")), "[:3 a b c]");
    }
    for operator in ["(", "!", "-", "abs(", "1^", "1+"] {
        let reply = aggregate(&index, "*", &format!("FILTER {}", operator.repeat(200_000)));
        assert!(reply.starts_with("-ERR too many"), "{operator}: {reply}");
    }
    let doubling = "APPLY format('%s%s',@t,@t) AS t ".repeat(60);
    assert!(aggregate(&index, "*", &doubling).starts_with("-ERR too many bytes"));
    let lists: String = (0..40).map(|number| format!("APPLY split(@g) AS l{number} ")).collect();
    let names: String = (0..40).map(|number| format!(" @l{number}")).collect();
    assert!(
        aggregate(&index, "*", &format!("{lists} GROUPBY 40{names}")).starts_with("-ERR too many")
    );
    assert!(search(&index, "*", "LIMIT 1 1000000").starts_with("-ERR too many results"));
    let long = filled("SCHEMA t TEXT", [hash(&[("t", &"a".repeat(300))])]);
    assert_eq!(search(&long, &format!("w'{}b'", "*a".repeat(100)), "DIALECT 2"), "[:0]");
}

#[test]
fn a_query_stops_at_its_budget_or_its_timeout() {
    let mut index = create("SCHEMA t TEXT");
    for number in 0..2000 {
        index.put(number.to_string().as_bytes(), hash(&[("t", &format!("w{number}"))]), None);
    }
    let run = |options, steps| {
        let args = command(&["*x"; 30].join("|"), options);
        let mut reply = Vec::new();
        index.search(
            &slices(&args),
            &mut Budget::new(steps),
            &mut Reply::new(&mut reply, Protocol::Resp2),
        )
    };
    assert_eq!(run("", 50_000), Err(Error::OutOfSteps));
    assert_eq!(run("TIMEOUT 500", 50_000), Err(Error::OutOfSteps));
    assert_eq!(run("TIMEOUT 1", STEPS), Err(Error::Timeout));
    assert_eq!(run("TIMEOUT 0", STEPS), Ok(()));
}

#[test]
fn random_commands_get_a_well_formed_reply() {
    let pieces: Vec<_> =
        "( ) ( ) | - ~ * % \" ' \\ x yy é 1 -1 1e999 $q $ w' @t: @g:{ } @n:[ ] @n> \
        @p:[ km , ; => =>{ $weight: $slop: =>[KNN␣2␣@v␣$q @v:[VECTOR_RANGE␣9␣$q] ismissing(@g) ␣ ␣ \
        @n @t + ^ == && ! substr( split( timefmt( parsetime( format( '%s' '%Y' hour("
            .split_whitespace()
            .collect();
    let options: Vec<_> = "DIALECT;DIALECT 2;DIALECT 3;SLOP 0;INORDER;HIGHLIGHT;SUMMARIZE LEN 1;\
        WITHSCORES;SCORER TFIDF;SORTBY t;LIMIT 2 9223372036854775807;LIMIT 1 1;RETURN 2 t AS;\
        SORTBY 1 @n;GROUPBY 1 @t REDUCE QUANTILE 2 @n 1;LOAD *;ADDSCORES"
        .split(';')
        .collect();
    let (index, mut random) = (index(), Random(0));
    for _ in 0..20_000 {
        let text: String = (0..=random.below(6)).map(|_| random.pick(&pieces)).collect();
        let options = format!("PARAMS 2 q 1 {} {}", random.pick(&options), random.pick(&options));
        let query = text.replace('␣', " ");
        search(&index, &query, &options);
        search(&index, &query, "PARAMS 2 q 1 DIALECT 2");
        aggregate(&index, "*", &format!("APPLY {text} AS r"));
        aggregate(&index, "x", &options);
    }
}
