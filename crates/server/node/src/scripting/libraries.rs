//! Compiled function libraries.
//!
//! Their source code is part of the dataset and comes from clients, files and the primary. It is
//! compiled lazily: call [`Libraries::sync`] before any other method.

use machine::{Level, Out};
use script::{Engine, Flags, Function, Script, library_header};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::functions::{Functions, Version};

/// The compiled libraries and their Lua VM.
#[derive(Default)]
pub(crate) struct Libraries {
    /// Created with the first library, and taken out while a function runs.
    engine: Option<Box<Engine>>,
    /// The sources that were last compiled.
    seen: Version,
    /// Some library may have failed to load, and is retried after a change.
    has_failures: bool,
    ready: BTreeMap<Vec<u8>, Library>,
    /// Functions by lowercase name.
    names: BTreeMap<Vec<u8>, Callable>,
}

/// Library and function counts, and their memory in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct FunctionSizes {
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
    pub(crate) vm: usize,
    pub(crate) source: usize,
}

/// Libraries being loaded together, by name.
type Batch = BTreeMap<Vec<u8>, Library>;

struct Library {
    text: Arc<[u8]>,
    /// Empty if the library failed to load.
    functions: Vec<Function>,
}

/// What is needed to call a function.
#[derive(Clone)]
pub(crate) struct Callable {
    pub(crate) name: String,
    pub(crate) flags: Flags,
    pub(crate) script: Script,
    library: Vec<u8>,
}

/// The FUNCTION RESTORE policy for existing libraries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RestorePolicy {
    /// Delete them all.
    Flush,
    /// Keep them; a name collision is an error.
    Append,
    /// Replace those with the same name.
    Replace,
}

impl Libraries {
    /// Compiles new and changed libraries, and drops deleted ones.
    pub(crate) fn sync(&mut self, texts: &Functions, out: &mut Out) {
        let runs = self.engine.is_none() && !self.ready.is_empty();
        if texts.is(&self.seen) || runs {
            return;
        }
        if texts.is_empty() {
            // Dropping the VM also frees whatever the libraries left in it.
            *self = Libraries::default();
        }
        let gone = |(name, library): (&Vec<u8>, &Library)| {
            let same = texts.get(name).is_some_and(|text| Arc::ptr_eq(text, &library.text));
            // Retry a library that failed to load: the conflict may be gone.
            let stays = same && !library.functions.is_empty();
            (!stays).then(|| name.clone())
        };
        let gone: Vec<_> = self.ready.iter().filter_map(gone).collect();
        for name in &gone {
            self.remove(name);
        }
        self.has_failures = false;
        for (name, text) in texts.iter() {
            if self.ready.contains_key(name) {
                continue;
            }
            let mut batch = Batch::new();
            let made = self.compile(text, &mut batch, &mut BTreeSet::new(), out);
            if let Err(why) = made.and_then(|_| self.check(&batch)) {
                out.log(
                    Level::Warning,
                    format_args!(
                        "Function library {} cannot be run; its source is kept unchanged: {why}",
                        String::from_utf8_lossy(name)
                    ),
                );
                self.discard(batch.into_values());
                self.has_failures = true;
                let library = Library { text: text.clone(), functions: Vec::new() };
                batch = Batch::from([(name.to_vec(), library)]);
            }
            self.add(batch);
        }
        self.seen = texts.version();
    }

    /// FUNCTION LOAD. Returns the library's name or an error message.
    pub(crate) fn load(
        &mut self,
        text: &[u8],
        policy: RestorePolicy,
        texts: &mut Functions,
        out: &mut Out,
    ) -> Result<String, String> {
        let name = library_header(text)?.name;
        if policy == RestorePolicy::Append && texts.has(name.as_bytes()) {
            return Err(format!("Library '{name}' already exists"));
        }
        self.restore(&[text], policy, texts, out)?;
        Ok(name)
    }

    /// Loads all of these libraries, or none if one fails.
    pub(crate) fn restore(
        &mut self,
        coming: &[&[u8]],
        policy: RestorePolicy,
        texts: &mut Functions,
        out: &mut Out,
    ) -> Result<(), String> {
        let (mut batch, mut names) = (Batch::new(), BTreeSet::new());
        let compile = |text: &&[u8]| self.compile(&Arc::from(*text), &mut batch, &mut names, out);
        let made = coming.iter().try_for_each(compile);
        let fits = made.and_then(|()| match policy {
            RestorePolicy::Flush => Ok(()),
            RestorePolicy::Append => match batch.keys().find(|name| texts.has(name)) {
                Some(name) => {
                    Err(format!("Library {} already exists", String::from_utf8_lossy(name)))
                }
                None => self.check(&batch),
            },
            RestorePolicy::Replace => self.check(&batch),
        });
        if fits.is_err() {
            self.discard(batch.into_values());
            return fits;
        }
        if policy == RestorePolicy::Flush {
            texts.clear();
            self.names.clear();
            let all = std::mem::take(&mut self.ready);
            self.discard(all.into_values());
        }
        for (name, library) in &batch {
            self.remove(name);
            texts.put_shared(name, library.text.clone());
        }
        self.add(batch);
        self.seen = texts.version();
        Ok(())
    }

    /// FUNCTION DELETE. Returns whether the library existed.
    pub(crate) fn delete(&mut self, name: &[u8], texts: &mut Functions) -> bool {
        let existed = texts.remove(name);
        // Otherwise the next `sync` has more to do than this.
        if existed && !self.has_failures && !texts.is_empty() {
            self.remove(name);
            self.seen = texts.version();
        }
        existed
    }

    /// Compiles a library into `batch`, whose functions have these lowercase `names`.
    fn compile(
        &mut self,
        text: &Arc<[u8]>,
        batch: &mut Batch,
        names: &mut BTreeSet<String>,
        out: &mut Out,
    ) -> Result<(), String> {
        let title = library_header(text)?;
        let name = title.name.into_bytes();
        if batch.contains_key(&name) {
            return Err(format!("Library '{}' already exists", String::from_utf8_lossy(&name)));
        }
        let engine = match &mut self.engine {
            Some(engine) => engine,
            none => none.insert(Box::new(Engine::for_functions(crate::REDIS_VERSION)?)),
        };
        let mut log = |level, text: &[u8]| {
            out.log(level, format_args!("{}", String::from_utf8_lossy(text)));
        };
        let functions = engine.load(&text[title.len..], &mut log)?;
        let taken = |function: &&Function| !names.insert(function.name.to_ascii_lowercase());
        if let Some(function) = functions.iter().find(taken) {
            let why = format!("Function {} already exists", function.name);
            engine.unload(functions);
            return Err(why);
        }
        batch.insert(name, Library { text: text.clone(), functions });
        Ok(())
    }

    /// Checks that no function in `batch` has the name of one in a library that remains.
    fn check(&self, batch: &Batch) -> Result<(), String> {
        for function in batch.values().flat_map(|library| &library.functions) {
            let known = self.names.get(&function.name.to_ascii_lowercase().into_bytes());
            if known.is_some_and(|known| !batch.contains_key(&known.library)) {
                return Err(format!("Function {} already exists", function.name));
            }
        }
        Ok(())
    }

    fn add(&mut self, batch: Batch) {
        for (library, Library { functions, .. }) in &batch {
            for Function { name, flags, script, .. } in functions {
                let (flags, script, library) = (*flags, *script, library.clone());
                let callable = Callable { name: name.clone(), flags, script, library };
                self.names.insert(name.to_ascii_lowercase().into_bytes(), callable);
            }
        }
        self.ready.extend(batch);
    }

    fn remove(&mut self, name: &[u8]) {
        let Some(library) = self.ready.remove(name) else { return };
        for function in &library.functions {
            self.names.remove(&function.name.to_ascii_lowercase().into_bytes());
        }
        self.discard([library]);
    }

    /// Unloads the functions of these libraries.
    fn discard(&mut self, libraries: impl IntoIterator<Item = Library>) {
        if let Some(engine) = &mut self.engine {
            for library in libraries {
                engine.unload(library.functions);
            }
        }
    }

    /// Looks up a function, ignoring case.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Callable> {
        if name.iter().any(u8::is_ascii_uppercase) {
            self.names.get(&name.to_ascii_lowercase())
        } else {
            self.names.get(name)
        }
    }

    /// Libraries with their texts and functions.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8], &[Function])> {
        self.ready
            .iter()
            .map(|(name, library)| (&name[..], &library.text[..], &library.functions[..]))
    }

    /// Returns the counts and memory usage.
    pub(crate) fn sizes(&self) -> FunctionSizes {
        FunctionSizes {
            libraries: self.ready.len(),
            functions: self.names.len(),
            vm: self.vm_bytes(),
            source: self.ready.values().map(|library| library.text.len()).sum(),
        }
    }

    pub(super) fn vm_bytes(&self) -> usize {
        self.engine.as_ref().map_or(0, |engine| engine.memory())
    }

    pub(super) fn engine(&mut self) -> &mut Option<Box<Engine>> {
        &mut self.engine
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use machine::{Action, Stopwatch};

    fn out() -> Out {
        Out::new(Stopwatch::Virtual(0))
    }

    fn library(name: &str, functions: &[&str]) -> Vec<u8> {
        let functions = functions.iter().map(|function| {
            format!("redis.register_function('{function}', function() return 1 end)\n")
        });
        format!("#!lua name={name}\n{}", functions.collect::<String>()).into_bytes()
    }

    fn callable(libraries: &Libraries, names: &[&str]) -> String {
        let found = names.iter().filter(|name| libraries.find(name.as_bytes()).is_some());
        found.copied().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_library_that_fails_to_load_is_kept() {
        let (mut libraries, mut texts, mut out) =
            (Libraries::default(), Functions::default(), out());
        texts.put(b"#!lua name=odd\nthis is no program");
        texts.put(&library("shop", &["sell"]));
        texts.put(&library("twin", &["Sell", "buy"]));
        libraries.sync(&texts, &mut out);
        let mut actions = Vec::new();
        out.take_actions(&mut actions);
        let lines = actions.iter().filter(|action| matches!(action, Action::Log { .. }));
        assert_eq!(lines.count(), 2);
        assert_eq!(callable(&libraries, &["SELL", "buy"]), "SELL");
        assert_eq!((texts.len(), libraries.sizes().libraries), (3, 3));
        // It is ready as soon as it can be.
        texts.remove(b"shop");
        libraries.sync(&texts, &mut out);
        assert_eq!(callable(&libraries, &["sell", "buy"]), "sell buy");
    }

    #[test]
    fn a_change_neither_copies_nor_revisits_the_other_libraries() {
        let (mut libraries, mut texts, mut out) =
            (Libraries::default(), Functions::default(), out());
        let mut places = BTreeSet::new();
        for name in ["a", "b", "c", "d"] {
            let text = library(name, &[name]);
            libraries.load(&text, RestorePolicy::Append, &mut texts, &mut out).unwrap();
            places.extend(texts.iter().next().map(|(name, _)| name.as_ptr()));
        }
        assert!(libraries.delete(b"c", &mut texts) && texts.is(&libraries.seen));
        assert_eq!((places.len(), &*callable(&libraries, &["b", "c", "d"])), (1, "b d"));
        texts.put(&library("c", &["c"]));
        assert!(!texts.is(&libraries.seen));
    }

    #[test]
    fn a_rejected_request_changes_nothing() {
        let (mut libraries, mut texts, mut out) =
            (Libraries::default(), Functions::default(), out());
        let (a, b) = (library("a", &["f", "g"]), library("b", &["h"]));
        libraries.restore(&[&a, &b], RestorePolicy::Append, &mut texts, &mut out).unwrap();
        let mut refused = |coming: &[&[u8]], policy| {
            let before = texts.version();
            let why = libraries.restore(coming, policy, &mut texts, &mut out).unwrap_err();
            assert!(texts.is(&before));
            assert_eq!(callable(&libraries, &["f", "g", "h", "new"]), "f g h");
            why
        };
        let new = library("new", &["new"]);
        assert_eq!(refused(&[&new, &a], RestorePolicy::Append), "Library a already exists");
        let taken = library("b", &["new", "F"]);
        assert_eq!(refused(&[&taken], RestorePolicy::Replace), "Function F already exists");
        assert_eq!(refused(&[&new, &new], RestorePolicy::Flush), "Library 'new' already exists");
        assert_eq!(refused(&[&new, b"x"], RestorePolicy::Flush), "Missing library metadata");
        libraries.restore(&[&taken], RestorePolicy::Flush, &mut texts, &mut out).unwrap();
        assert_eq!(callable(&libraries, &["f", "g", "h", "new"]), "f new");
        assert_eq!(texts.len(), 1);
    }
}
