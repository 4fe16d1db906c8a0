//! Formatting of the reports that tools print.

/// Pads the cells so that the columns line up.
pub fn align<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let widths: [usize; N] = std::array::from_fn(|column| {
        rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0)
    });
    let line = |row: &[String; N]| {
        let padding = |(cell, width): (&String, usize)| " ".repeat(width - cell.chars().count());
        let cells = row.iter().zip(widths).map(|cell| format!("{}{}  ", cell.0, padding(cell)));
        cells.collect::<String>().trim_end().to_string()
    };
    rows.iter().map(line).collect()
}

/// The sections that have lines, each indented under its title.
pub fn sections(sections: &[(&str, Vec<String>)]) -> String {
    let section = |(title, lines): &(&str, Vec<String>)| {
        // Names and errors come from the servers, and may contain control characters.
        let lines = lines.iter().map(|line| format!("  {}\n", wire::words::one_line(line)));
        format!("{title}\n{}\n", lines.collect::<String>())
    };
    sections.iter().filter(|(_, lines)| !lines.is_empty()).map(section).collect()
}

/// A key or another name as text. Only control characters, backslashes and bytes that are not
/// UTF-8 are escaped.
pub fn readable(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text += &wire::words::one_line(&chunk.valid().replace('\\', "\\\\"));
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Formats a progress bar.
pub fn bar(done: usize, total: usize) -> String {
    const WIDTH: usize = 30;
    let full = (WIDTH * done / total.max(1)).min(WIDTH);
    format!("[{}{}]", "#".repeat(full), ".".repeat(WIDTH - full))
}

/// A count with its noun, such as `2 keys`.
pub fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_keeps_its_letters_and_cannot_control_the_terminal() {
        let name = ["用户:42 ".as_bytes(), b"\x1b\n\\\xff"].concat();
        assert_eq!(super::readable(&name), r"用户:42 \u{1b}\n\\\xff");
    }
}
