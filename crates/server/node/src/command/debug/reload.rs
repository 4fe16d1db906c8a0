//! DEBUG RELOAD: serializes every value in RDB format and loads it again. It blocks the server, so
//! no write can fall in between.

use crate::node::Node;
use authority::discard::Proof;
use machine::Now;
use store::keyspace::Keyspace;
use store::rdb::{Item, KeyItem, Limits, LoadOptions, Loader, Settings, payload};
use store::table::EntryRef;

impl Node {
    /// Round-trips the dataset through the RDB format.
    ///
    /// # Errors
    /// A value could not be decoded. The dataset is then unchanged.
    pub(super) fn reload(&mut self, now: Now) -> Result<(), String> {
        let mut fresh = self.data.keyspace.sibling();
        let mut loader = Loader::new(LoadOptions {
            slotted: self.clustering.is_some(),
            expired_before: None,
            access: self.config.stamp(now),
        });
        let settings = Settings { limits: Limits { string: usize::MAX }, ..self.load_settings() };
        for db in 0..self.data.keyspace.databases() {
            for (_, table) in self.data.keyspace.tables(db) {
                let mut entries = Vec::with_capacity(table.len());
                let mut position = table.scan(0, |entry| entries.push(entry));
                while position != 0 {
                    position = table.scan(position, |entry| entries.push(entry));
                }
                for entry in entries {
                    copy(db, entry, &settings, &mut loader, &mut fresh)?;
                }
            }
        }
        self.data.replace(fresh, &Proof::by_command());
        Ok(())
    }
}

fn copy(
    db: u32,
    entry: EntryRef<'_>,
    settings: &Settings,
    loader: &mut Loader,
    fresh: &mut Keyspace,
) -> Result<(), String> {
    let bytes = payload::encode(entry.view(), None).to_vec();
    let value = payload::decode(&bytes, settings).map_err(|error| error.to_string())?;
    let key = entry.key().to_vec();
    let expires = entry.expires();
    let item = KeyItem { db, key, expires, idle: None, freq: None, value };
    loader.load(&Item::Key(item), fresh).map_err(|error| error.to_string())?;
    if let Some(copied) = fresh.find(db, entry.key()) {
        copied.set_access(entry.access());
    }
    Ok(())
}
