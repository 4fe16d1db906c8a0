//! The syntax of paths, and what they match.

use proptest::prelude::*;

use super::{Key, document};
use crate::{Error, Path};

const SHOP: &str = r#"{"limit":10,"a b":{"it's":1,"é-1":2},"items":[
    {"id":0,"price":8.5,"name":"Pen","tags":["x","y"]},
    {"id":1,"price":10,"name":"ink 2","sold":true,"like":"^i"},
    {"id":2,"price":"10","name":null}]}"#;

#[test]
fn selectors_match_in_order() {
    let cases = [
        (r#"$["a b"]['it\'s']"#, "[1]"),
        ("$.['a b'].é-1", "[2]"),
        ("$.items[-1].id", "[2]"),
        ("$.items[3].id", "[]"),
        ("$.items[ 2, 0 ]['id', 'name']", r#"[2,null,0,"Pen"]"#),
        ("$.items[::2].id", "[0,2]"),
        ("$.items[-2:99999999999999999999].id", "[1,2]"),
        ("$.items[2:1]", "[]"),
        ("$..tags.*", r#"["x","y"]"#),
        ("$..[1].id", "[1]"),
        ("$[0]", "[]"),
        ("items[1].id", "1"),
        (r#"["limit"]"#, "10"),
    ];
    for (path, expected) in cases {
        assert_eq!(Key::new(SHOP).run("GET", &[path]), expected, "{path}");
    }
}

#[test]
fn filters_compare_values_of_one_type() {
    let cases = [
        ("(@.price<10)", "[0]"),
        ("(@.price == 10.0)", "[1]"),
        ("@.price<=$.limit", "[0,1]"),
        ("(@.price != 10)", "[0,2]"),
        ("(@.sold != false)", "[1]"),
        ("(@.name == null || @.id >= 1 && @.sold == true)", "[1,2]"),
        ("((@.id == 0 || @.id == 1) && !@.sold)", "[0]"),
        ("(@.name > 'Z')", "[1]"),
        ("(@.tags)", "[0]"),
        ("(@.tags[*] == \"y\")", "[0]"),
        ("(@.tags[?(@ == 'x')])", "[0]"),
        (r#"(@.name =~ "(?i)^p|\d")"#, "[0,1]"),
        ("(@.name =~ @.like)", "[1]"),
    ];
    for (filter, expected) in cases {
        let path = format!("$.items[?{filter}].id");
        assert_eq!(Key::new(SHOP).run("GET", &[&path]), expected, "{filter}");
    }
}

#[test]
fn a_syntax_error_states_its_position() {
    let cases = [
        ("", 1),
        ("$.", 3),
        ("$...a", 4),
        ("$[", 3),
        ("$['a", 5),
        ("$[::0]", 6),
        ("$.a b", 5),
        ("$.a.length()", 11),
        ("$[?(@.a = 1)]", 9),
        ("$[?@ == x]", 9),
    ];
    for (path, expected) in cases {
        let error = Path::parse(path.as_bytes()).unwrap_err();
        assert!(
            matches!(error, Error::InvalidPath { position, .. } if position == expected),
            "{path}: {error}"
        );
    }
}

#[test]
fn paths_report_their_syntax_and_whether_they_are_single() {
    let cases =
        [("$", false, true), (".", true, true), ("$a[0]", true, true), ("$..a", false, false)];
    for (text, is_legacy, is_single) in cases {
        let path = Path::parse(text.as_bytes()).unwrap();
        assert_eq!((path.is_legacy(), path.is_single()), (is_legacy, is_single), "{text}");
    }
}

proptest! {
    #[test]
    fn any_text_is_a_path_or_an_error(
        text in r#"[$]?(\.|\[|\]|\[\?|@|id|é|[*:,'\\()!<1 -]|=~){0,12}"#,
    ) {
        if let Ok(path) = Path::parse(text.as_bytes()) {
            let document = document(SHOP);
            prop_assert!(path.select(&document)?.len() <= 1 || !path.is_single());
            prop_assert!(path.is_single() || !Path::is_surely_single(text.as_bytes()));
        }
    }
}
