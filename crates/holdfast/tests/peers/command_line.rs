//! Command-line errors, compared with Redis.

use testkit::{Outcome, Program};

#[test]
fn an_invalid_directive_gets_the_error_of_redis() {
    for (arguments, line, why) in [
        (&["--bogus", "1"][..], "bogus \"1\"", "Bad directive or wrong number of arguments"),
        (&["--port"], "port", "wrong number of arguments"),
        (&["--port", "x"], "port \"x\"", "argument couldn't be parsed into an integer"),
        (&["--port", "65536"], "port \"65536\"", "argument must be between 0 and 65535 inclusive"),
        (&["--save", "60"], "save \"60\"", "Invalid save parameters"),
        (
            &["--rdbcompression", "maybe"],
            "rdbcompression \"maybe\"",
            "argument must be 'yes' or 'no'",
        ),
    ] {
        for program in [Program::Redis, Program::Holdfast] {
            let err = Outcome::of(program.command().args(arguments)).assert_code(1).stderr;
            let lines: Vec<&str> = err.trim().lines().collect();
            assert!(lines[0].starts_with("*** FATAL CONFIG FILE ERROR (Redis 7."), "{err}");
            assert!(lines[1].starts_with("Reading the configuration file, at line "), "{err}");
            assert_eq!(lines[2..], [&format!(">>> '{line}'"), why], "{program:?}  {arguments:?}");
        }
    }
}
