//! The exact replies of FT.SEARCH.

use super::*;

fn fruit() -> Index {
    let documents = [
        hash(&[("name", "pear"), ("price", "10"), ("note", "x")]),
        hash(&[("name", "Quince"), ("price", "9.50")]),
        hash(&[("name", "apple")]),
    ];
    filled("SCHEMA name TEXT SORTABLE price NUMERIC", documents)
}

#[test]
fn both_protocols_have_the_shape_of_redis() {
    let index = fruit();
    let args = command("pear", "WITHSCORES SCORER DOCSCORE WITHSORTKEYS SORTBY price");
    assert_eq!(search_args(&index, &args), "[:1 a 1 #10 [price 10 name pear note x]]");
    assert_eq!(
        render(Protocol::Resp3, |reply| index.search(
            &slices(&args),
            &mut Budget::new(STEPS),
            reply
        )),
        "{attributes [] format STRING results [{id a score ,1 sortkey #10 extra_attributes \
         {price 10 name pear note x} values []}] total_results :1 warning []}"
    );
}

#[test]
fn sorting_puts_missing_values_last() {
    let index = fruit();
    assert_eq!(search(&index, "*", "NOCONTENT SORTBY price"), "[:3 b a c]");
    assert_eq!(search(&index, "*", "NOCONTENT SORTBY price DESC"), "[:3 a b c]");
    assert_eq!(search(&index, "*", "RETURN 0 SORTBY name LIMIT 1 5"), "[:3 a b]");
    assert_eq!(search(&index, "*", "LIMIT 0 0"), "[:3]");
    assert_eq!(search(&index, "*", "LIMIT 1 1 RETURN 4 price AS p note"), "[:3 b [p 9.50]]");
}

#[test]
fn json_is_returned_whole_or_by_path() {
    let text = r#"{"n":1700000000123.456,"list":["x","y"],"yes":true}"#;
    let index = filled("ON JSON SCHEMA $.n AS n NUMERIC $.list[*] AS item TAG", [json(text)]);
    assert_eq!(search(&index, "*", ""), format!("[:1 a [$ {text}]]"));
    assert_eq!(search(&index, "*", "DIALECT 3"), format!("[:1 a [$ [{text}]]]"));
    assert_eq!(
        search(&index, "*", "RETURN 7 n item $.list $.yes AS yes none"),
        r#"[:1 a [n 1700000000123.456 item x $.list ["x","y"] yes 1]]"#
    );
    assert_eq!(search(&index, "*", "RETURN 1 item DIALECT 3"), r#"[:1 a [item ["x","y"]]]"#);
}

#[test]
fn distances_are_properties() {
    let documents = [r#"{"t":"x","v":[3]}"#, r#"{"t":"x y z","v":[1.5]}"#, r#"{"t":"x","v":[9]}"#];
    let schema = "ON JSON SCHEMA $.t AS t TEXT \
        $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let index = filled(schema, documents.map(json));
    let run = |query, options| {
        let parameters = [split("DIALECT 2 PARAMS 4 k 2 q"), vec![floats(&[0.0])]].concat();
        search_args(&index, &[command(query, options), parameters].concat())
    };
    assert_eq!(
        run("*=>[KNN $k @v $q]", "RETURN 1 __v_score"),
        "[:2 b [__v_score 2.25] a [__v_score 9]]"
    );
    assert_eq!(
        run("(-y)=>[KNN 2 @v $q AS d]", "SORTBY d DESC RETURN 1 d"),
        "[:2 c [d 81] a [d 9]]"
    );
    assert_eq!(
        run("@v:[VECTOR_RANGE 3 $q]=>{$YIELD_DISTANCE_AS: d}", ""),
        format!("[:1 b [d 2.25 $ {}]]", documents[1])
    );
    assert_eq!(run("*=>[KNN 0 @v $q]", ""), "[:0]");
    assert!(run("*=>[KNN 1 @v $k]", "").contains("blob size (1) does not match"));
}

#[test]
fn scores_follow_their_formulas() {
    let documents = [hash(&[("t", "x x y")]), hash(&[("t", "x"), ("heavy", "z")])];
    let index = filled("SCHEMA t TEXT heavy TEXT WEIGHT 4", documents);
    let score = |query, scorer| -> f64 {
        let options = format!("NOCONTENT WITHSCORES LIMIT 0 1 DIALECT 2 SCORER {scorer}");
        let reply = search(&index, query, &options);
        reply.trim_end_matches(']').rsplit(' ').next().unwrap().parse().unwrap()
    };
    // The lengths are 3 and 5.
    let standard = 2f64.ln() * 4.0 * 2.2 / (4.0 + 1.2 * (0.25 + 0.75 * 5.0 / 4.0));
    assert!((score("z", "BM25STD") - standard).abs() < 1e-6);
    assert!((score("z=>{$weight:3}", "BM25STD") - 3.0 * standard).abs() < 1e-6);
    assert!((score("z", "BM25STD.TANH") - (standard / 4.0).tanh()).abs() < 1e-6);
    assert_eq!(score("x", "BM25STD.NORM"), 1.0);
    assert_eq!(score("y", "TFIDF"), 2.0 / 2.0);
    assert_eq!(score("y", "TFIDF.DOCNORM"), 2.0 / 3.0);
    assert_eq!(score("x|y", "DISMAX"), 2.0);
}

#[test]
fn matching_words_are_highlighted_and_summarized() {
    let documents = [hash(&[("t", "The Runner runs far, then rests and runs."), ("u", "run")])];
    let index = filled("SCHEMA u TEXT t TEXT", documents);
    assert_eq!(
        search(&index, "@t:running", "HIGHLIGHT"),
        "[:1 a [t The Runner <b>runs</b> far, then rests and <b>runs</b>. u run]]"
    );
    assert_eq!(
        search(
            &index,
            "run",
            "RETURN 2 t u SUMMARIZE FIELDS 1 t LEN 3 SEPARATOR / HIGHLIGHT TAGS < >"
        ),
        "[:1 a [t Runner <runs> far/and <runs>/ u <run>]]"
    );
}
