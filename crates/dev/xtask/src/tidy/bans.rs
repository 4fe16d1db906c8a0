//! The bans that clippy cannot express.

use super::Finding;
use super::source::Source;

/// The modules that may allow `unsafe_code`, which the workspace denies.
const UNSAFE_MODULES: &[&str] = &[
    "crates/runtime/driver/",
    "crates/server/store/src/simd",
    "crates/server/store/src/table",
    "crates/server/script/src/raw",
    "crates/runtime/tls/src/x509.rs",
    "crates/runtime/object-storage/src/spill.rs",
];

/// The crates that wait in real time, outside their tests.
const SLEEPERS: &[&str] =
    &["driver", "holdfast", "client", "cli", "benchmark", "backup", "ops", "systest", "xtask"];

/// The only files of the binary that read environment variables. None of them may let a variable
/// weaken a check that the configuration asks for.
const ENVIRONMENT_READERS: &[&str] = &[
    "crates/tools/backup/src/mirror.rs",
    "crates/tools/cli/src/options.rs",
    "crates/tools/cli/src/prompt/history.rs",
    "crates/tools/ops/src/cluster/arguments.rs",
    "crates/tools/ops/src/cluster/console.rs",
    "crates/tools/ops/src/dashboard.rs",
    "crates/holdfast/src/process.rs",
    "crates/holdfast/src/proxy/nutcracker/daemon.rs",
    "crates/holdfast/src/server/supervisor.rs",
    "crates/holdfast/src/server/test_switches.rs",
    "crates/server/lossless/src/simulation.rs",
    "crates/runtime/tls/src/client.rs",
    "crates/tools/client/src/options.rs",
];

/// Checks the code of one file.
pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    let mut ban = |rule, word: &str, why: &str, applies: &dyn Fn(usize) -> bool| {
        for line in source.find_word(word).map(|at| source.line_of(at)) {
            if applies(line) {
                findings.push(Finding::new(source, rule, line, format!("{word}: {why}")));
            }
        }
    };
    let why = "wait for an event or use virtual time instead";
    let may_sleep = source.crate_name().is_some_and(|name| SLEEPERS.contains(&name));
    ban("sleep", "thread::sleep", why, &|line| !may_sleep || source.in_tests(line));
    ban("ignore", "#[ignore", "fix or delete the test instead", &|_| true);
    if source.crate_name().is_some()
        && !source.path.starts_with("crates/dev/")
        && !ENVIRONMENT_READERS.iter().any(|file| source.path.starts_with(file))
    {
        for word in ["env::var", "env::var_os", "env::vars", "env::vars_os"] {
            let why = "use a directive or an option";
            ban("environment", word, why, &|line| !source.in_tests(line));
        }
    }
    if source.path.starts_with("crates/server/node/src/") && !source.path.ends_with("/data.rs") {
        for word in ["keyspace.clear", "keyspace.clear_slot", "keyspace.adopt"] {
            ban("discard", word, "use the method of `Store` that takes a proof", &|_| true);
        }
    }
    if !UNSAFE_MODULES.iter().any(|module| source.path.starts_with(module)) {
        ban("unsafe", "unsafe", "only in the modules that CONTRIBUTING.md names", &|_| true);
    }
}
