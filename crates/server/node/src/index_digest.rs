//! The digest of a node's index definitions, by which the shards of a cluster are compared.

use store::indexes::Definitions;

/// It is computed once for each change.
pub(crate) struct IndexDigest {
    of: Definitions,
    digest: String,
}

impl Default for IndexDigest {
    fn default() -> Self {
        IndexDigest::new(&Definitions::default())
    }
}

impl IndexDigest {
    fn new(definitions: &Definitions) -> Self {
        let commands = Vec::from_iter(definitions.commands().flat_map(|(_, command)| command));
        IndexDigest { of: definitions.clone(), digest: script::digest(&commands) }
    }

    /// Notices a change of the definitions, from whichever source. Returns whether there was one.
    #[inline]
    pub(crate) fn follow(&mut self, definitions: &Definitions) -> bool {
        let is_changed = !self.of.is_same(definitions);
        if is_changed {
            *self = IndexDigest::new(definitions);
        }
        is_changed
    }

    pub(crate) fn get(&self) -> &str {
        &self.digest
    }
}
