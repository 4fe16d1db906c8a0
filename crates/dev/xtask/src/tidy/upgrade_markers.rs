//! Checks the comments that mark what only the upgrade from the previous release needs.

use super::Finding;
use super::source::Source;
use wire::release::PREVIOUS;

/// Concatenated so that this file has no marker.
const MARKER: &str = concat!("UPGRADE", "(");

/// Rejects a marker that names another release, or gives no reason.
pub(crate) fn check(source: &Source, findings: &mut Vec<Finding>) {
    let series = series(PREVIOUS);
    for (index, line) in source.text.lines().enumerate() {
        let Some((_, rest)) = line.split_once(MARKER) else { continue };
        let message = match rest.split_once("):") {
            Some((release, _)) if release != series => format!(
                "the previous release is {series}, so delete the code for release {release}"
            ),
            Some((_, reason)) if !reason.trim().is_empty() => continue,
            _ => format!("write `{MARKER}{series}): ` and the reason"),
        };
        findings.push(Finding::new(source, "upgrade", index + 1, message));
    }
}

/// A version without its patch number.
fn series(version: &str) -> &str {
    version.rsplit_once('.').map_or(version, |(series, _)| series)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_names_the_previous_release_and_a_reason() {
        let previous = series(PREVIOUS);
        for (rest, is_accepted) in [
            (format!("{previous}): it reads this flag."), true),
            (format!("{previous}):"), false),
            (format!("{previous}) it reads this flag."), false),
            ("0.3): it reads this flag.".into(), false),
        ] {
            let mut findings = Vec::new();
            check(&Source::new("a.rs", format!("// {MARKER}{rest}\n")), &mut findings);
            assert_eq!(findings.is_empty(), is_accepted, "{rest}");
        }
    }
}
