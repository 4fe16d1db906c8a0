//! Source code of function libraries. The scripting engine compiles it; libraries that cannot run
//! are still stored.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Libraries by name. Clones are copy-on-write.
#[derive(Clone, Debug, Default)]
pub struct Functions {
    texts: Arc<BTreeMap<Vec<u8>, Arc<[u8]>>>,
}

/// Identifies a state of [`Functions`]. Unlike a clone, it does not make the next change copy them.
#[derive(Default)]
pub struct Version(Weak<BTreeMap<Vec<u8>, Arc<[u8]>>>);

impl Functions {
    /// Stores a library, replacing any with the same name.
    pub fn put(&mut self, text: &[u8]) {
        Arc::make_mut(&mut self.texts).insert(name(text), text.into());
    }

    /// Stores a library whose name is already parsed.
    pub fn put_shared(&mut self, name: &[u8], text: Arc<[u8]>) {
        Arc::make_mut(&mut self.texts).insert(name.to_vec(), text);
    }

    /// Applies a FUNCTION command from the replication stream. Returns whether it succeeded.
    pub fn apply(&mut self, args: &[&[u8]]) -> bool {
        let Some((name, args)) = args.get(1..).and_then(<[_]>::split_first) else { return false };
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match args {
            [.., text] if is(name, "LOAD") => self.put(text),
            [library] if is(name, "DELETE") => return self.remove(library),
            [] | [_] if is(name, "FLUSH") => self.clear(),
            [payload, how @ ..] if is(name, "RESTORE") => {
                let Ok(texts) = crate::rdb::payload::functions(payload) else { return false };
                if how.iter().any(|word| is(word, "FLUSH")) {
                    self.clear();
                }
                for text in &texts {
                    self.put(text);
                }
            }
            _ => return false,
        }
        true
    }

    /// Removes a library. Returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        self.has(name) && Arc::make_mut(&mut self.texts).remove(name).is_some()
    }

    /// Removes all libraries.
    pub fn clear(&mut self) {
        self.texts = Arc::default();
    }

    /// Whether there is one of this name.
    pub fn has(&self, name: &[u8]) -> bool {
        self.texts.contains_key(name)
    }

    /// Returns a library's source.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<[u8]>> {
        self.texts.get(name)
    }

    /// The current version. Any change moves the map to another allocation.
    pub fn version(&self) -> Version {
        Version(Arc::downgrade(&self.texts))
    }

    /// Whether nothing has changed since this version.
    pub fn is(&self, version: &Version) -> bool {
        Arc::as_ptr(&self.texts) == version.0.as_ptr()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.texts.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.texts.is_empty()
    }

    /// Iterates over the sources.
    pub fn texts(&self) -> impl Iterator<Item = &[u8]> {
        self.texts.values().map(|text| &text[..])
    }

    /// Iterates over names and sources. A source keeps its `Arc` identity until replaced.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &Arc<[u8]>)> {
        self.texts.iter().map(|(name, text)| (&name[..], text))
    }
}

/// The name in a library's first line, `#!lua name=shop`; without one, the whole text is its name.
pub fn name(text: &[u8]) -> Vec<u8> {
    let first = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let words = wire::words::split(first).unwrap_or_default();
    let named = |word: Vec<u8>| {
        let (begin, name) = word.split_at_checked(5)?;
        begin.eq_ignore_ascii_case(b"name=").then(|| name.to_vec())
    };
    words.into_iter().skip(1).find_map(named).unwrap_or_else(|| text.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_replaces_one_of_the_same_name() {
        let mut functions = Functions::default();
        for text in
            ["#!lua name=shop\nold", "#!lua  NAME=\"shop\" \r\nnew", "#!lua name=a\n", "odd"]
        {
            functions.put(text.as_bytes());
        }
        let texts: Vec<&[u8]> = functions.texts().collect();
        assert_eq!(texts, [&b"#!lua name=a\n"[..], b"odd", b"#!lua  NAME=\"shop\" \r\nnew"]);
        assert!(functions.remove(b"shop") && !functions.remove(b"shop"));
        functions.clear();
        assert!(functions.is_empty());
    }

    #[test]
    fn comparing_with_a_version_detects_changes() {
        let mut functions = Functions::default();
        functions.put(b"#!lua name=a\n");
        let (seen, copy) = (functions.version(), functions.clone());
        assert!(functions.is(&seen) && !functions.remove(b"b") && functions.is(&seen));
        functions.put(b"#!lua name=a\n");
        assert!(!functions.is(&seen));
        let seen = functions.version();
        functions.clear();
        assert!(!functions.is(&seen) && copy.has(b"a"));
    }

    fn functions_of(payload: &[u8]) -> Functions {
        let mut functions = Functions::default();
        assert!(functions.apply(&[b"FUNCTION", b"RESTORE", payload]));
        functions
    }

    #[test]
    fn replicated_function_commands_are_applied() {
        let mut functions = Functions::default();
        let mut names = |args: &[&[u8]]| {
            let done = functions.apply(&[&[&b"FUNCTION"[..]], args].concat());
            let text = functions.texts().collect::<Vec<_>>().concat();
            (done, String::from_utf8_lossy(&text).replace("#!lua name=", ""))
        };
        assert_eq!(names(&[b"load", b"#!lua name=a\n"]), (true, "a\n".into()));
        assert_eq!(names(&[b"LOAD", b"REPLACE", b"#!lua name=b\n"]), (true, "a\nb\n".into()));
        assert_eq!(names(&[b"DELETE", b"a"]), (true, "b\n".into()));
        assert_eq!(names(&[b"DELETE", b"a"]), (false, "b\n".into()));
        // As Redis 7.0 dumps a library `c`.
        let payload: &[u8] =
            b"\xf58#!lua name=c\nredis.register_function('c',function() end)\n\x00I\xd6@\xbd\
                        \x5cH\x8e)";
        assert_eq!(
            names(&[b"RESTORE", payload]).1,
            "b\nc\nredis.register_function('c',function() end)"
        );
        assert!(names(&[b"RESTORE", payload, b"FLUSH"]).1.starts_with("c\n"));
        assert!(!names(&[b"RESTORE", &payload[1..]]).0);
        let again = crate::rdb::payload::encode_functions(&functions_of(payload));
        assert!(names(&[b"RESTORE", &again, b"FLUSH"]).1.starts_with("c\n"));
        assert_eq!(names(&[b"FLUSH", b"ASYNC"]), (true, String::new()));
        assert!(!names(&[b"STATS"]).0 && !names(&[]).0);
    }
}
