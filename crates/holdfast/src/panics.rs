//! Panic hooks: abort on any panic, and exit quietly on a closed pipe (`holdfast check ... |
//! head`).

use std::io::Write;

/// The exit status that a shell gives for a death by SIGPIPE.
const STATUS: i32 = 141;

/// Makes a panic in any thread abort the process, so that it never runs with a thread missing.
pub(crate) fn abort_on_panic() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        before(panic);
        std::process::abort();
    }));
}

/// Exits when printing fails, silently if the pipe is closed. SIGPIPE itself stays ignored so that
/// a connection closed by a node does not kill the tool.
pub(crate) fn exit_on_print_failure() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>().map_or("", String::as_str);
        if text.starts_with("failed printing to std") {
            if text.contains("Broken pipe") {
                std::process::exit(STATUS);
            }
            // Standard error may be the stream that failed.
            let _ = writeln!(std::io::stderr(), "{text}");
            std::process::exit(1);
        }
        before(panic);
    }));
}
