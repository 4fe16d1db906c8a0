//! Parses a script's shebang line, such as `#!lua flags=no-writes,allow-stale`.

use wire::words;

/// The flags that a script or function declares.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Flags {
    /// Flags were declared. A script without a shebang is restricted only per command.
    pub declared: bool,
    /// It only reads.
    pub no_writes: bool,
    /// It may run when `maxmemory` is exceeded.
    pub allow_oom: bool,
    /// It may run on a replica that has lost its primary.
    pub allow_stale: bool,
    /// It does not run in a cluster.
    pub no_cluster: bool,
    /// Its keys may be in several slots.
    pub allow_cross_slot: bool,
}

impl Flags {
    /// Sets a flag by name. Returns false if the name is unknown.
    pub fn set(&mut self, name: &[u8]) -> bool {
        let flag = match name {
            b"no-writes" => &mut self.no_writes,
            b"allow-oom" => &mut self.allow_oom,
            b"allow-stale" => &mut self.allow_stale,
            b"no-cluster" => &mut self.no_cluster,
            b"allow-cross-slot-keys" => &mut self.allow_cross_slot,
            _ => return false,
        };
        *flag = true;
        true
    }

    /// The names of those that are set, in Redis's order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let all = [
            (self.no_writes, "no-writes"),
            (self.allow_oom, "allow-oom"),
            (self.allow_stale, "allow-stale"),
            (self.no_cluster, "no-cluster"),
            (self.allow_cross_slot, "allow-cross-slot-keys"),
        ];
        all.into_iter().filter_map(|(set, name)| set.then_some(name))
    }
}

/// A script's parsed shebang line; the default if it has none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Header {
    /// The declared flags.
    pub flags: Flags,
    /// The line's length. Its line break is excluded, so that line numbers are preserved.
    pub len: usize,
}

/// Parses a script's shebang line, if it has one.
pub fn header(text: &[u8]) -> Result<Header, String> {
    if !text.starts_with(b"#!") {
        return Ok(Header::default());
    }
    let len = text.iter().position(|byte| *byte == b'\n').ok_or("Invalid script shebang")?;
    let parts = words::split(&text[..len]).unwrap_or_default();
    let (engine, options) = parts.split_first().ok_or("Invalid engine in script shebang")?;
    let shown = String::from_utf8_lossy;
    if engine != b"#!lua" {
        return Err(format!("Unexpected engine in script shebang: {}", shown(engine)));
    }
    let mut flags = Flags { declared: true, ..Flags::default() };
    for option in options {
        let Some(names) = option.strip_prefix(b"flags=") else {
            return Err(format!("Unknown lua shebang option: {}", shown(option)));
        };
        for name in names.split(|byte| *byte == b',').filter(|_| !names.is_empty()) {
            if !flags.set(name) {
                return Err(format!("Unexpected flag in script shebang: {}", shown(name)));
            }
        }
    }
    Ok(Header { flags, len })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Result<Vec<&'static str>, String> {
        header(text.as_bytes()).map(|header| header.flags.names().collect())
    }

    #[test]
    fn a_first_line_says_what_a_script_does() {
        assert_eq!(names("return 1"), Ok(vec![]));
        assert_eq!(names("#!lua\nreturn 1"), Ok(vec![]));
        assert_eq!(names("#!lua flags=\nreturn 1"), Ok(vec![]));
        assert_eq!(
            names("#!lua flags=allow-stale,no-writes\n"),
            Ok(vec!["no-writes", "allow-stale"])
        );
        assert!(header(b"#!lua\n").unwrap().flags.declared);
        assert!(!header(b"return").unwrap().flags.declared);
        assert_eq!(header(b"#!lua\nreturn").unwrap().len, 5);
    }

    #[test]
    fn an_invalid_shebang_is_reported() {
        let error = |text| names(text).unwrap_err();
        assert_eq!(error("#!lua"), "Invalid script shebang");
        assert_eq!(error("#!py\n"), "Unexpected engine in script shebang: #!py");
        assert_eq!(error("#!lua x=1\n"), "Unknown lua shebang option: x=1");
        assert_eq!(error("#!lua flags=no\n"), "Unexpected flag in script shebang: no");
    }
}
