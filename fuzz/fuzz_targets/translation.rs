//! Whatever is accepted as Lua 5.1 is translated to a text that Luau compiles, with no more lines.
#![no_main]

use libfuzzer_sys::fuzz_target;
use script::fuzz::{Libraries, translate};

thread_local! {
    static LIBRARIES: Libraries = Libraries::new();
}

fn lines(text: &[u8]) -> usize {
    text.iter().filter(|byte| matches!(byte, b'\n' | b'\r')).count()
}

fuzz_target!(|source: &[u8]| {
    let Some(translated) = translate(source) else { return };
    assert!(lines(&translated) <= lines(source));
    if let Some(error) = LIBRARIES.with(|libraries| libraries.compile_error(&translated)) {
        let is_limit = error.contains("Exceeded allowed") || error.contains("Out of");
        assert!(is_limit, "{error}: {}", translated.escape_ascii());
    }
});
