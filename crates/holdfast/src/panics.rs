//! What ends the process from within: a panic, and for a tool that nobody reads what it prints any
//! more: `holdfast check ... | head`.

use std::io::Write;

/// The exit status that a shell gives for a death by SIGPIPE.
const STATUS: i32 = 141;

/// Has a panic end the process, whichever thread it is in: half a process is worse than none.
pub(crate) fn end_by_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        before(panic);
        std::process::abort();
    }));
}

/// Ends the process when its output cannot be printed: without a word if the reader is gone.
/// The signal itself stays ignored: a node's closed connection must not end us.
pub(crate) fn end_quietly() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload().downcast_ref::<String>().map_or("", String::as_str);
        if text.starts_with("failed printing to std") {
            if text.contains("Broken pipe") {
                std::process::exit(STATUS);
            }
            // Where errors go may be what takes nothing more.
            let _ = writeln!(std::io::stderr(), "{text}");
            std::process::exit(1);
        }
        before(panic);
    }));
}
