//! FT.AGGREGATE, its expressions and its cursors.

use super::*;

fn sales() -> Index {
    let rows = [("x", "10", "p,q"), ("y", "3", "q"), ("x", "8", "q"), ("x", "3", "r")];
    let documents = rows.map(|(shop, n, tags)| hash(&[("shop", shop), ("n", n), ("tags", tags)]));
    filled("SCHEMA shop TAG n NUMERIC tags TAG", documents)
}

#[test]
fn reducers_summarize_a_group() {
    let cases = [
        ("COUNT 0", "3"),
        ("SUM 1 @n", "21"),
        ("MIN 1 @n", "3"),
        ("MAX 1 @n", "10"),
        ("AVG 1 @n", "7"),
        ("STDDEV 1 @n", "3.60555127546"),
        ("QUANTILE 2 @n 0.5", "8"),
        ("COUNT_DISTINCT 1 @shop", "1"),
        ("TOLIST 1 @n", "[3 8 10]"),
        ("FIRST_VALUE 4 @tags BY @n ASC", "r"),
        ("FIRST_VALUE 1 @tags", "p,q"),
        ("RANDOM_SAMPLE 2 @shop 2", "[x x]"),
    ];
    for (reducer, expected) in cases {
        let reply = aggregate(&sales(), "@shop:{x}", &format!("GROUPBY 0 REDUCE {reducer} AS r"));
        assert_eq!(reply, format!("[:1 [r {expected}]]"), "{reducer}");
    }
}

#[test]
fn stages_run_in_order() {
    let run = |options| aggregate(&sales(), "*", options);
    assert_eq!(
        run("GROUPBY 1 @shop REDUCE SUM 1 @n"),
        "[:2 [shop x __generated_aliassumn 21] [shop y __generated_aliassumn 3]]"
    );
    assert_eq!(
        run("APPLY split(@tags) AS t GROUPBY 1 @t REDUCE COUNT 0 AS c SORTBY 2 @c DESC MAX 1"),
        "[:3 [t q c 3]]"
    );
    assert_eq!(
        run("LOAD 4 @__key @n AS m FILTER @m<10 SORTBY 4 @m DESC @__key ASC LIMIT 1 1"),
        "[:3 [__key b m 3]]"
    );
    assert_eq!(run("LOAD * LIMIT 0 1"), "[:4 [shop x n 10 tags p,q]]");
    assert_eq!(run("ADDSCORES SCORER DOCSCORE LIMIT 3 9"), "[:4 [__score 1]]");
    assert_eq!(run("GROUPBY 1 @shop FILTER @n"), "-Property `n` not loaded nor in pipeline");
    // An error in a skipped row must not be lost.
    assert!(run("LOAD 1 none APPLY @none AS x LIMIT 9 1").contains("consider using EXISTS"));
}

#[test]
fn expressions_evaluate() {
    let cases = [
        ("1+2*3-4/8", "6.5"),
        ("2^3^2", "512"),
        ("10-2-3", "5"),
        ("-@n%4", "-2"),
        ("1/3", "0.333333333333"),
        ("1e-7*1.5", "1.5e-07"),
        ("1/0", "inf"),
        ("@n=='10'&&!(@shop>'y')", "1"),
        ("exists(@none)&&@none", "0"),
        ("case(@n>5,'big',@none)", "big"),
        ("upper(substr('hello',1,-1))", "ELL"),
        ("format('%s:%s%%',@shop,@n)", "x:10%"),
        ("contains('banana','an')", "2"),
        ("split('a;␣b',';')", "[a b]"),
        ("timefmt(86400*365)", "1971-01-01T00:00:00Z"),
        ("timefmt(0,'%Q')", "nil"),
        ("parsetime('2024-03-01','%Y-%m-%d')", "1709251200"),
        ("month(1709900000)", "1709251200"),
        ("dayofweek(0)", "4"),
        ("floor(geodistance('0,0',1,0))", "111226"),
    ];
    for (expression, expected) in cases {
        let options = format!("LOAD 1 none APPLY {expression} AS r LIMIT 0 1");
        let reply = aggregate(&sales(), "*", &options);
        assert!(reply.ends_with(&format!("r {expected}]]")), "{expression}: {reply}");
    }
}

#[test]
fn a_cursor_outlives_changes_to_the_index() {
    let mut index = sales();
    let args = command("*", "LOAD 1 @n WITHCURSOR COUNT 1 MAXIDLE 50");
    let mut unused = Vec::new();
    let mut reply = Reply::new(&mut unused, Protocol::Resp2);
    let cursor = index.aggregate(&slices(&args), &mut Budget::new(STEPS), &mut reply);
    let mut cursor = cursor.unwrap().unwrap();
    assert!(unused.is_empty());
    index.remove(b"d");
    assert_eq!(cursor.max_idle_ms(), 50);
    let full = cursor.footprint();
    let mut read = |protocol, count, has_more| {
        render(protocol, |reply| {
            assert_eq!(cursor.read(9, count, reply), has_more);
            Ok(())
        })
    };
    assert_eq!(read(Protocol::Resp2, None, true), "[[:4 [n 10]] :9]");
    assert_eq!(read(Protocol::Resp2, Some(2), true), "[[:4 [n 3] [n 8]] :9]");
    assert_eq!(
        read(Protocol::Resp3, None, false),
        "[{attributes [] format STRING results [{extra_attributes {n 3} values []}] \
         total_results :4 warning []} :0]"
    );
    assert!(cursor.footprint() < full);
}
