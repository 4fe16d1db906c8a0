//! What each form of query matches.

use super::*;

fn texts(options: &str, texts: &[&str]) -> Index {
    filled(options, texts.iter().map(|text| hash(&[("t", text)])))
}

#[test]
fn words_match_by_stem_and_by_pattern() {
    let index = texts("SCHEMA t TEXT", &["Running fast", "he runs", "the run", "ÉCOLE rune"]);
    let cases = [
        ("run", "a b c"),
        ("running", "a b c"),
        ("\"run\"", "c"),
        ("the", ""),
        ("the fast", "a"),
        ("run*", "a b c d"),
        ("*ing", "a"),
        ("*col*", "d"),
        ("école", "d"),
        ("w'?cole'", "d"),
        ("w'r*n?'", "a b d"),
        ("%ecole%", "d"),
        ("%%fsat%%", "a"),
        ("%fsat%", ""),
        ("", ""),
    ];
    check(&index, "DIALECT 2", &cases);
    check(&index, "VERBATIM", &[("run", "c")]);
    check(&texts("LANGUAGE german SCHEMA t TEXT", &["Kinder"]), "", &[("kind", "a")]);
    check(&texts("STOPWORDS 1 Run SCHEMA t TEXT", &["the run"]), "", &[("the", "a"), ("run", "")]);
}

#[test]
fn slop_and_order_limit_the_distance_of_words() {
    let index = texts("SCHEMA t TEXT", &["x y", "y x", "x of y", "x z y", "x x"]);
    check(&index, "DIALECT 2", &[("\"x y\"", "a c"), ("'x x'", "e")]);
    check(&index, "SLOP 0", &[("x y", "a b c")]);
    check(&index, "INORDER", &[("x y", "a c d")]);
    check(&index, "SLOP 0 INORDER DIALECT 2", &[("x y", "a c"), ("x (y|z)", "a c d")]);
    let arrays = filled("ON JSON SCHEMA $.t AS t TEXT", [json(r#"{"t":["x","y z"]}"#)]);
    check(&arrays, "", &[("\"x y\"", ""), ("\"y z\"", "a"), ("x y", "a")]);
}

#[test]
fn the_dialects_group_operators_differently() {
    let index = texts("SCHEMA t TEXT u TEXT", &["x y", "z w", "x y w", "y"]);
    check(&index, "DIALECT 1", &[("x y | \"z\" w", "b c"), ("-x y", "b d"), ("@u:q | y", "")]);
    check(&index, "DIALECT 2", &[("x y | \"z\" w", "a b c"), ("-x y", "d"), ("@u:q | z", "b")]);
    check(&index, "DIALECT 1", &[("@nothing:x", "")]);
    check(&index, "DIALECT 2", &[("@nothing:x", "-Unknown field at offset 0 near nothing")]);
    check(&index, "INFIELDS 1 u", &[("x", "")]);
    check(&index, "INKEYS 3 a d q", &[("y", "a d")]);
}

#[test]
fn tags_match_however_they_are_escaped() {
    let values = ["a-b.c@d, New York", "x|y", "$btc", "back\\slash", "vt\x0bx", ""];
    let index = texts("SCHEMA t TAG INDEXEMPTY", &values);
    let cases = [
        (r"@t:{a\-b\.c\@d}", "a"),
        (r#"@t:{"A-b.c@d"}"#, "a"),
        (r"@t:{ new york | x\|y }", "a b"),
        (r"@t:{new\ y*}", "a"),
        (r"@t:{*ork}", "a"),
        (r"@t:{\$btc}", "c"),
        (r"@t:{$tag}", "b"),
        (r"@t:{back\\slash}", "d"),
        ("@t:{vt\\\x0bx}", "e"),
        (r#"@t:{""}"#, "f"),
        (r"@t:{w'x?y'}", "b"),
    ];
    check(&index, "DIALECT 2 PARAMS 2 tag X|y", &cases);
    let exact = texts("SCHEMA t TAG SEPARATOR ; CASESENSITIVE", &["A,b;c"]);
    check(&exact, "", &[(r"@t:{A\,b}", "a"), ("@t:{C}", ""), ("@t:{c}", "a")]);
}

#[test]
fn langgraph_finds_its_namespaces_and_checkpoints() {
    let documents = [
        json(r#"{"prefix":"users\\.u\\-1\\.notes","key":"k-1","has_writes":true}"#),
        json(r#"{"prefix":"users\\.u\\-2","key":"k-1","has_writes":false}"#),
    ];
    let schema = "$.prefix AS prefix TEXT $.key AS key TAG $.has_writes AS has_writes TAG";
    let cases = [
        (r"(@prefix:users\.u\-2 @key:{k\-1})", "b"),
        (r"@prefix:users*", "a b"),
        ("(@prefix:*)", "a b"),
        (r"@prefix:*notes", "a"),
        (r#"@prefix:("users\.u\-2")"#, "b"),
        ("@has_writes:{true}", "a"),
    ];
    let index = filled(&format!("ON JSON SCHEMA {schema}"), documents);
    check(&index, "DIALECT 1", &cases);
    check(&index, "DIALECT 2", &cases);
}

#[test]
fn text_is_split_as_redisvl_expects() {
    let index = texts("SCHEMA t TEXT", &["C:\\Users\\bob", "one\ntwo\tthree \n"]);
    check(&index, "", &[("usersbob", "a"), ("\"onetwo three\"", "b")]);
}

#[test]
fn numbers_match_at_their_bounds() {
    let index = texts("SCHEMA t NUMERIC", &["-inf", "-0", "0.5", "1e3", "636371424000000000"]);
    let cases = [
        ("@t:[0 0]", "b"),
        ("@t:[(-inf (0]", ""),
        ("@t:[-inf, (0]", "a"),
        ("@t:[(0 +inf]", "c d e"),
        ("@t:[5 1]", ""),
        ("@t:[1000]", "d"),
        ("@t:[-$n ($n]", "b"),
        ("@t>=$n @t<1001", "c d"),
        ("@t!=0", "a c d e"),
        ("@t:[636371424000000000 inf]", "e"),
    ];
    check(&index, "DIALECT 2 PARAMS 2 n .5", &cases);
    check(&index, "FILTER t (0 1000", &[("*", "c d")]);
    let places = texts("SCHEMA t GEO", &["13.4,52.5", "2.35 48.85"]);
    check(&places, "GEOFILTER t 13 52 100 km", &[("*", "a")]);
}

/// Users have reported each of these as a wrong result of RediSearch or valkey-search.
#[test]
fn negations_and_ranges_combine_in_any_order() {
    let documents = [
        hash(&[("n", "67"), ("tag", "red"), ("t", "other")]),
        hash(&[("n", "-3000"), ("tag", "green")]),
        hash(&[("t", "other")]),
        hash(&[("n", "50"), ("tag", "green"), ("t", "other")]),
    ];
    let index = filled("SCHEMA n NUMERIC tag TAG t TEXT", documents);
    let cases = [
        ("-@n:[(67 inf]", "a b c d"),
        ("-@n:[0, 50]", "a b c"),
        ("-@tag:{red}", "b c d"),
        ("-@n:[50 50] @tag:{green}", "b"),
        ("@tag:{green} -@n:[50 50]", "b"),
        ("-(@tag:{ red }) @n:[0.49 +inf]", "d"),
        ("@n:[-3000 -1000]", "b"),
        ("@t:(\"Other\") @n:[50, +inf] @n:[-inf, (67]", "d"),
    ];
    check(&index, "DIALECT 2", &cases);
    let sorted = "NOCONTENT SORTBY n WITHOUTCOUNT DIALECT 2";
    assert_eq!(search(&index, "(-@tag:{red}) @n:[0 99]", sorted), "[:1 d]");
    let scored = |query| search(&index, query, "NOCONTENT WITHSCORES DIALECT 2");
    assert_eq!(scored("-absent other"), scored("other -absent"));
    assert_eq!(scored("other ~absent"), scored("other"));
}
