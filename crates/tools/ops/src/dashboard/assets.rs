//! The files of the page, which are part of the binary.

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../assets/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = embed![
    "action-dialog.js",
    "actions.js",
    "api.js",
    "charts.js",
    "clients.js",
    "dom.js",
    "failovers.js",
    "favicon.svg",
    "format.js",
    "header.js",
    "hosts.js",
    "index.html",
    "job.js",
    "keys.js",
    "lossless.js",
    "main.js",
    "nodes.js",
    "plot.js",
    "risks.js",
    "scale.js",
    "slots.js",
    "slowlog.js",
    "style.css",
    "summary.js",
    "token.js",
    "topology.js",
    "types.js",
    "widgets.js",
];

/// The content type and the text of the file at a URL path.
pub(crate) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let name = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (_, text) = FILES.iter().find(|(other, _)| *other == name)?;
    let kind = match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    Some((kind, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_is_served_and_none_turns_text_into_markup() {
        for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/assets")).unwrap() {
            let path = format!("/{}", entry.unwrap().file_name().display());
            let (_, text) = find(&path).unwrap_or_else(|| panic!("{path} is not served"));
            for sink in [".innerHTML", ".outerHTML", ".insertAdjacentHTML", "document.write"] {
                assert!(!text.contains(sink), "{path} uses {sink}");
            }
        }
        assert_eq!(find("/../Cargo.toml"), None);
    }
}
