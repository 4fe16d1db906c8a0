//! Input that is too deep, too large or too slow gets an error and changes nothing.

use super::{Key, nested};
use crate::{Document, Error, Path, Read};

#[test]
fn depth_is_limited_in_text_and_after_nested_writes() {
    let error = Document::parse(nested(100_000).as_bytes()).unwrap_err();
    assert!(error.to_string().starts_with("ERR recursion limit exceeded at line 1 column"));
    assert!(Document::parse(nested(128).as_bytes()).is_ok());
    assert!(Document::parse(nested(129).as_bytes()).is_err());
    assert!(Document::load_text(nested(257).as_bytes()).is_err());

    let mut key = Key::new(r#"{"a":[]}"#);
    let writes =
        [("ARRAPPEND", "a", 126), ("SET", "a", 127), ("SET", "b", 127), ("MERGE", "a", 127)];
    for (name, path, room) in writes {
        assert_eq!(key.run(name, &[path, &nested(room + 1)]), Error::TooDeep.to_string());
        assert!(!key.run(name, &[path, &nested(room)]).starts_with("ERR"));
    }
}

#[test]
fn the_deepest_stored_document_can_be_used() {
    let document = Document::load_text(nested(256).as_bytes()).unwrap();
    let mut key = Key { document: Some(document), ..Key::default() };
    assert_eq!(key.run("GET", &["SPACE", " "]), nested(256));
    assert!(key.run("TYPE", &["$..*"]).starts_with("*255 "));
    let descent = "[0]".repeat(250);
    let path = format!("{}${}", format!("${descent}[?").repeat(16), "]".repeat(16));
    assert_eq!(key.run("GET", &[&path]), Error::TooManySteps.to_string());
}

#[test]
fn a_value_is_not_multiplied_past_the_size_limit() {
    let large = format!("\"{}\"", "x".repeat(600_000));
    for (name, element) in
        [("SET", "0"), ("MERGE", "0"), ("ARRAPPEND", "[]"), ("STRAPPEND", "\"\"")]
    {
        let before = format!("[{}]", vec![element; 1000].join(","));
        let mut key = Key::new(&before);
        assert_eq!(key.run(name, &["$..*", &large]), Error::TooLarge.to_string());
        assert_eq!(key.text(), before);
    }
}

#[test]
fn a_reply_is_not_multiplied_past_the_size_limit() {
    let mut key = Key::new(&format!("[\"{}\"]", "x".repeat(600_000)));
    let path = format!("$[{}]", vec!["0"; 1000].join(","));
    for name in ["GET", "RESP"] {
        assert_eq!(key.run(name, &[&path]), Error::ReplyTooLarge.to_string());
    }
}

#[test]
fn a_path_cannot_take_exponential_time() {
    let mut key = Key::new(&nested(100));
    let unions = format!("${}.x", "[0,0]".repeat(60));
    for path in ["$..*..*..*..*..*..*", &unions, "$..[?$..[?$..[?$..[?$..x]]]]"] {
        assert!(
            crate::read_cost(Read::Get, key.document.as_ref().unwrap(), &[path.as_bytes()])
                > 1 << 20
        );
        assert_eq!(key.run("GET", &[path]), Error::TooManySteps.to_string(), "{path}");
    }
    assert_eq!(key.run("DEL", &["$..*..*..*..*"]), Error::TooManySteps.to_string());

    let mut key = Key::new(&format!("[\"{}\"]", "a".repeat(100_000)));
    assert_eq!(key.run("GET", &["$[?@=~'(a?){500}b']"]), Error::TooManySteps.to_string());
}

#[test]
fn the_patterns_of_all_paths_share_one_budget() {
    let paths: Vec<_> = (0..1000).map(|number| format!("$[?@=~'a{{2000}}{number}']")).collect();
    let paths: Vec<_> = paths.iter().map(String::as_str).collect();
    assert_eq!(Key::new("[]").run("GET", &paths), Error::TooManySteps.to_string());
}

#[test]
fn the_text_of_a_path_is_limited() {
    let patterns = format!("$[?{}]", vec!["@=~'a'"; 33].join("||"));
    let parentheses = format!("$[?{}", "(".repeat(50_000));
    for path in [&".a".repeat(40_000), &parentheses, &patterns, "$[?@=~'(a{999}){999}']"] {
        assert!(matches!(Path::parse(path.as_bytes()), Err(Error::InvalidPath { .. })));
    }
}
