//! The definitions of the indexes and their aliases, and the commands that change them.

use super::IndexError;
use search::Definition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wire::command::{self, CommandId as Id};
use wire::value::{self, Value};

/// The AUX field of an RDB file that holds one of [`Definitions::commands`].
pub const DEFINITION_FIELD: &str = "search-index";

/// The module types in whose auxiliary data Redis and Valkey save their indexes.
pub(crate) const FOREIGN_INDEX_TYPES: [&str; 2] = ["ft_index0", "Vk-Search"];

/// Each write compares its key with the prefixes of every index.
const MAX_INDEXES: usize = 4096;

type Words = Vec<Vec<u8>>;

/// Cloning takes constant time.
#[derive(Clone, Default)]
pub struct Definitions(Arc<Catalog>);

#[derive(Clone, Default)]
struct Catalog {
    indexes: BTreeMap<Vec<u8>, Arc<Definition>>,
    /// The name of an index for each alias.
    aliases: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// The index or alias that an FT command is about.
pub(crate) fn index_name<'a>(id: Id, args: &[&'a [u8]]) -> Option<&'a [u8]> {
    let position = match id {
        Id::FtAliasadd | Id::FtAliasaddifnx | Id::FtAliasupdate => 2,
        Id::FtCursorRead | Id::FtCursorDel => 2,
        _ => 1,
    };
    args.get(position).copied()
}

/// Reading.
impl Definitions {
    /// Whether there is no index.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.indexes.is_empty()
    }

    /// Whether neither has changed since one was cloned from the other.
    pub fn is_same(&self, other: &Definitions) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Definition>> {
        self.0.indexes.values()
    }

    /// Looks up an index by its name or an alias.
    pub(crate) fn resolve(&self, name: &[u8]) -> Option<&Arc<Definition>> {
        self.0.indexes.get(name).or_else(|| self.0.indexes.get(self.0.aliases.get(name)?))
    }

    /// The key prefixes of the indexes that an FT command reads, creates or changes.
    pub fn prefixes_reached(&self, id: Id, args: &[&[u8]]) -> Vec<Vec<u8>> {
        if matches!(id, Id::FtCreate | Id::FtCreateifnx) {
            return Definition::parse(&args[1..]).map_or_default(|new| new.prefixes().into());
        }
        // FT.ALIASUPDATE takes the alias from the index that has it.
        let alias = (id == Id::FtAliasupdate).then(|| args[1]);
        let names = index_name(id, args).into_iter().chain(alias);
        let definitions = names.filter_map(|name| self.resolve(name));
        definitions.flat_map(|definition| definition.prefixes()).cloned().collect()
    }

    /// The encoded commands that create all indexes and aliases, each with its name.
    pub fn commands(&self) -> impl Iterator<Item = (&[u8], Vec<u8>)> {
        let indexes =
            self.0.indexes.iter().map(|(name, definition)| (&name[..], creation(definition)));
        let aliases = self.0.aliases.iter().map(|(alias, index)| {
            (&alias[..], encode(&[b"FT.ALIASUPDATE".to_vec(), alias.clone(), index.clone()]))
        });
        indexes.chain(aliases)
    }
}

/// The encoded command that creates an index of Redis or Valkey, from its FT.INFO in RESP2.
///
/// # Errors
/// Why Holdfast cannot have that index.
pub fn foreign_index_command(name: &[u8], info: &Value) -> Result<Vec<u8>, String> {
    Ok(creation(&Definition::from_info(name, info).map_err(|error| error.to_string())?))
}

fn creation(definition: &Definition) -> Vec<u8> {
    encode(&[vec![b"FT._CREATEIFNX".to_vec()], definition.to_args()].concat())
}

fn encode(words: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::request::encode::<[u8]>(&Vec::from_iter(words.iter().map(Vec::as_slice)), &mut bytes);
    bytes
}

fn decode(encoded: &[u8]) -> Result<Words, IndexError> {
    let Ok(Some((Value::Array(words), _))) = value::decode(encoded) else {
        return Err(IndexError::Syntax);
    };
    Ok(words.iter().filter_map(Value::as_bytes).map(Vec::from).collect())
}

/// Changing.
impl Definitions {
    /// Returns the definitions that consist of these [commands](Definitions::commands), and the
    /// commands that lead there from the present ones.
    pub(crate) fn changed_to(
        &self,
        commands: &[Vec<u8>],
    ) -> Result<(Self, Vec<Words>), IndexError> {
        let wanted = BTreeSet::from_iter(commands);
        let (mut result, mut changes) = (self.clone(), Vec::new());
        for (name, _) in self.commands().filter(|(_, command)| !wanted.contains(command)) {
            let is_index = self.0.indexes.contains_key(name);
            let removal = if is_index { "FT._DROPINDEXIFX" } else { "FT._ALIASDELIFX" };
            changes.push(vec![removal.into(), name.into()]);
        }
        changes.iter().try_for_each(|words| result.apply_words(words))?;
        // The drop of an index has also removed its aliases.
        let kept = BTreeSet::from_iter(result.commands().map(|(_, command)| command));
        for command in commands.iter().filter(|command| !kept.contains(*command)) {
            let words = decode(command)?;
            result.apply_words(&words)?;
            changes.push(words);
        }
        Ok((result, changes))
    }

    /// Applies one of [`Definitions::commands`].
    pub(crate) fn load(&mut self, encoded: &[u8]) -> Result<(), IndexError> {
        self.apply_words(&decode(encoded)?)
    }

    fn apply_words(&mut self, words: &[Vec<u8>]) -> Result<(), IndexError> {
        let args = Vec::from_iter(words.iter().map(Vec::as_slice));
        let spec = args.first().and_then(|name| command::lookup(name));
        let spec = spec.filter(|spec| spec.accepts(args.len())).ok_or(IndexError::Syntax)?;
        self.apply(spec.id, &args).map(drop)
    }

    /// Applies a command whose arity has been checked. If that has changed anything, it returns the
    /// name under which the same arguments have the same effect, and can be repeated.
    pub(crate) fn apply(
        &mut self,
        id: Id,
        args: &[&[u8]],
    ) -> Result<Option<&'static str>, IndexError> {
        let (result, repeatable) = match id {
            Id::FtCreate | Id::FtCreateifnx => (self.create(&args[1..]), "FT._CREATEIFNX"),
            Id::FtAlter | Id::FtAlterifnx => (self.alter(args[1], &args[2..]), "FT._ALTERIFNX"),
            Id::FtDropindex | Id::FtDropindexifx => (self.remove(args[1]), "FT._DROPINDEXIFX"),
            Id::FtAliasadd | Id::FtAliasaddifnx => {
                (self.add_alias(args[1], args[2]), "FT._ALIASADDIFNX")
            }
            Id::FtAliasupdate => (self.set_alias(args[1], args[2]), "FT.ALIASUPDATE"),
            Id::FtAliasdel | Id::FtAliasdelifx => (self.remove_alias(args[1]), "FT._ALIASDELIFX"),
            _ => return Err(IndexError::Syntax),
        };
        match (id, result) {
            (_, Ok(())) => Ok(Some(repeatable)),
            (Id::FtCreateifnx, Err(IndexError::Exists))
            | (Id::FtAlterifnx, Err(IndexError::Search(search::Error::DuplicateField(_))))
            | (Id::FtDropindexifx, Err(IndexError::UnknownToDrop))
            | (Id::FtAliasaddifnx, Err(IndexError::AliasExists))
            | (Id::FtAliasdelifx, Err(IndexError::UnknownAlias)) => Ok(None),
            (_, Err(error)) => Err(error),
        }
    }

    fn create(&mut self, args: &[&[u8]]) -> Result<(), IndexError> {
        let definition = Definition::parse(args)?;
        if self.resolve(definition.name()).is_some() {
            return Err(IndexError::Exists);
        } else if self.0.indexes.len() >= MAX_INDEXES {
            return Err(IndexError::TooMany(MAX_INDEXES));
        }
        self.put(definition);
        Ok(())
    }

    fn alter(&mut self, name: &[u8], args: &[&[u8]]) -> Result<(), IndexError> {
        let altered = self.resolve(name).ok_or(IndexError::Unknown)?.altered(args)?;
        self.put(altered);
        Ok(())
    }

    fn put(&mut self, definition: Definition) {
        Arc::make_mut(&mut self.0).indexes.insert(definition.name().into(), Arc::new(definition));
    }

    fn remove(&mut self, name: &[u8]) -> Result<(), IndexError> {
        let name = self.resolve(name).ok_or(IndexError::UnknownToDrop)?.name().to_vec();
        let catalog = Arc::make_mut(&mut self.0);
        catalog.indexes.remove(&name);
        catalog.aliases.retain(|_, index| *index != name);
        Ok(())
    }

    fn add_alias(&mut self, alias: &[u8], index: &[u8]) -> Result<(), IndexError> {
        if self.0.aliases.contains_key(alias) {
            return Err(IndexError::AliasExists);
        }
        self.set_alias(alias, index)
    }

    fn set_alias(&mut self, alias: &[u8], index: &[u8]) -> Result<(), IndexError> {
        if !self.0.indexes.contains_key(index) {
            return Err(IndexError::UnknownForAlias);
        } else if self.0.indexes.contains_key(alias) {
            return Err(IndexError::Exists);
        } else if self.0.aliases.len() >= MAX_INDEXES && !self.0.aliases.contains_key(alias) {
            return Err(IndexError::TooMany(MAX_INDEXES));
        }
        Arc::make_mut(&mut self.0).aliases.insert(alias.into(), index.into());
        Ok(())
    }

    fn remove_alias(&mut self, alias: &[u8]) -> Result<(), IndexError> {
        let removed = Arc::make_mut(&mut self.0).aliases.remove(alias);
        removed.map(drop).ok_or(IndexError::UnknownAlias)
    }
}
