//! Tests of rules, checks and files. `holdfast/tests/peers/acl.rs` compares with Redis.

use super::*;
use crate::admission::resolve;

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn with_user(rules: &str) -> Acl {
    let mut acl = Acl::default();
    acl.set_user(b"u", &words(rules)).expect(rules);
    acl
}

fn denial(acl: &Acl, request: &str) -> Option<(Reason, usize)> {
    let args = words(request);
    let spec = resolve(wire::command::lookup(args[0]), &args, |_| true).expect(request);
    let checked =
        acl.user(b"u").expect("it is set").check(spec, &args, Databases { selected: 0, count: 3 });
    checked.err().map(|denial| (denial.reason, denial.index))
}

#[test]
fn one_selector_must_allow_the_whole_request() {
    let acl = with_user("+mget ~a* (+mget +set %R~b*)");
    assert_eq!(denial(&acl, "mget a1 a2"), None);
    assert_eq!(denial(&acl, "mget b1 b2 b3 b4 b5"), None);
    assert_eq!(denial(&acl, "mget a1 b1"), Some((Reason::Key, 2)));
    assert_eq!(denial(&acl, "set b1 x"), Some((Reason::Key, 1)));
    assert_eq!(denial(&acl, "get a1"), Some((Reason::Command, 0)));
}

#[test]
fn database_rules_cover_the_selected_database_and_those_in_arguments() {
    let (other, two) = (with_user("+@all ~* db=1"), with_user("+@all ~* db=0,1,7"));
    for (acl, request, index) in [
        (&other, "get a", Some(0)),
        (&other, "dbsize", Some(0)),
        (&other, "move a 1", Some(0)),
        (&other, "select 1", None),
        (&other, "ping", None),
        (&two, "copy a 2 db 1", None),
        (&two, "copy a b db 1 replace db 2", Some(7)),
        (&two, "move a 2", Some(2)),
        (&two, "swapdb 0 2", Some(2)),
        (&two, "flushall", Some(0)),
        (&with_user("+@all db=0,1,2"), "flushall", None),
    ] {
        assert_eq!(denial(acl, request), index.map(|index| (Reason::Database, index)), "{request}");
    }
}

#[test]
fn an_argument_that_looks_like_an_option_hides_no_key() {
    let acl = with_user("+@all ~[a-s]*");
    for (request, index) in [
        ("sort a store get store xyz", 5),
        ("xreadgroup count 1 group g streams streams xyz >", 7),
        ("georadius a 0 0 1 m store b store xyz", 9),
    ] {
        assert_eq!(denial(&acl, request), Some((Reason::Key, index)), "{request}");
    }
}

#[test]
fn names_that_holdfast_lacks_are_kept_and_misspelt_ones_are_rejected() {
    let rules = "+@json -ft.search +vadd -cluster|migration +_ft.debug|dump";
    let dump = String::from_utf8(with_user(&format!("alldbs {rules}")).dump()).unwrap();
    assert!(dump.ends_with(&format!(" -@all {rules}\n")), "{dump}");
    for (rule, error) in [
        ("-flushal", RuleError::UnknownName),
        ("-@dangerus", RuleError::UnknownName),
        ("-get|a.b", RuleError::UnknownName),
        ("db=0,", RuleError::Syntax),
        ("(db=-1)", RuleError::DatabaseOutOfRange),
        ("+select|0\n+@all", RuleError::Syntax),
    ] {
        let result = Acl::default().set_user(b"u", &[rule.as_bytes()]);
        assert_eq!(result.map_err(|invalid| invalid.error), Err(error), "{rule}");
    }
}

#[test]
fn both_file_formats_restore_awkward_users() {
    let mut acl = with_user("on >a >b %RW~* ~it's ~\\* &\"é\" +select|1 db=2,1");
    acl.set_user(b"u", &[br#"(~a) "~b\"" '&c"' +get resetdbs)"#]).unwrap();
    let mut loaded = Acl::default();
    loaded.load(&acl.dump()).unwrap();
    assert_eq!(loaded, acl);

    let [line] = &acl.rewrite(&mut Vec::new())[..] else { panic!("one user is not implied") };
    let line = wire::words::split(line).unwrap();
    let rules: Vec<&[u8]> = line[2..].iter().map(Vec::as_slice).collect();
    let mut declared = Acl::default();
    declared.declare_user(&line[1], &rules).unwrap();
    assert_eq!(declared, acl);
}

#[test]
fn an_invalid_file_changes_nothing_and_its_error_has_no_password() {
    let mut acl = with_user("on >pw");
    let before = acl.clone();
    let text = b"user a on\nuser b >two secret\n>secret\nuser a\nuser c (+x >secret)\nuser d +x";
    let error = acl.load(text).unwrap_err();
    assert_eq!(acl, before);
    for part in [":2: Syntax error", ":3 should start", "'a' found on line 4", ":5: Unk", "'+x'"] {
        assert!(error.contains(part) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn requirepass_protects_a_default_user_that_the_file_omits() {
    let mut acl = Acl::with_password(b"pw");
    acl.load(b"\xEF\xBB\xBF# Users\r\nuser a on >x\r\n").unwrap();
    assert!(acl.authenticate(b"a", b"x").is_some() && acl.authenticate(b"a", b"pw").is_none());
    assert!(acl.default_user().requires_auth() && acl.requirepass_warning().is_none());
    acl.load(b"user default on nopass").unwrap();
    assert!(!acl.default_user().requires_auth() && acl.requirepass_warning().is_some());
}

#[test]
fn a_rewrite_keeps_positions_and_drops_deleted_and_implied_users() {
    let mut acl = with_user("on");
    acl.set_user(b"new", &[]).unwrap();
    let mut lines = ["user gone", "USER u", "# user u", "user default on"].map(Vec::from).to_vec();
    let appended = acl.rewrite(&mut lines);
    assert_eq!(
        lines,
        ["user u on sanitize-payload resetchannels -@all", "# user u"].map(Vec::from)
    );
    assert_eq!(appended, [b"user new off sanitize-payload resetchannels -@all"]);
}
