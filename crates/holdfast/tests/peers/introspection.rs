//! COMMAND, compared with Redis.

use testkit::Program;

#[test]
fn command_replies_match_redis() {
    let [ours, theirs] = [Program::Holdfast, Program::Redis].map(Program::start);
    for line in [
        "COMMAND INFO mset get rename copy nosuch",
        "COMMAND INFO object|encoding config|get config|nosuch",
        "COMMAND LIST FILTERBY PATTERN *getrange",
        "COMMAND LIST FILTERBY PATTERN multi",
        "COMMAND LIST FILTERBY MODULE any",
        "COMMAND LIST FILTERBY ACLCAT nosuch",
        "COMMAND LIST FILTERBY other x",
        "COMMAND LIST FILTERBY pattern",
        "COMMAND LIST x",
        "COMMAND GETKEYS mset a 1 b 2",
        "COMMAND GETKEYS set a",
        "COMMAND GETKEYS nosuch x",
        "COMMAND GETKEYS ping x",
        "COMMAND GETKEYS object encoding x",
        "COMMAND GETKEYSANDFLAGS set a b",
        "COMMAND GETKEYSANDFLAGS set a b GET",
        "COMMAND GETKEYSANDFLAGS copy a b",
        "COMMAND GETKEYSANDFLAGS rename a b",
        "COMMAND GETKEYSANDFLAGS ping x",
        "COMMAND COUNT x",
        "COMMAND DOCS nosuch",
    ] {
        assert_eq!(ours.client().line(line), theirs.client().line(line), "{line}");
    }
}
