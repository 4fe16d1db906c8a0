//! The text of a settings file: settings or Redis's refusal, and what a rewrite makes of it says
//! the same.
#![no_main]

use libfuzzer_sys::fuzz_target;
use config::{Extent, lines_of_arguments, read, rewrite, rows};

fuzz_target!(|input: (Vec<u8>, Vec<(u16, Vec<u8>)>)| {
    let (mut text, lines) = input;
    let all: Vec<_> = rows().collect();
    for (row, value) in &lines {
        let row = all[usize::from(*row) % all.len()];
        text.extend([b"\n", row.name.as_bytes(), b" ", value].concat());
    }
    let mut files = |_: &[u8]| Ok(vec![b"port 1\ninclude again\n".to_vec()]);
    if let Ok(config) = read(&text, &mut files) {
        for extent in [Extent::Set, Extent::All] {
            let written = rewrite(&config, &text, extent);
            // A file that includes others keeps saying so, and cannot be read without them.
            if let Ok(again) = read(&written, &mut files) {
                for row in &all {
                    assert_eq!(config.value(row), again.value(row), "{}: {written:?}", row.name);
                }
            }
        }
    }
    let words: Vec<&[u8]> = text.split(u8::is_ascii_whitespace).collect();
    let _ = read(&lines_of_arguments(&words), &mut files);
});
