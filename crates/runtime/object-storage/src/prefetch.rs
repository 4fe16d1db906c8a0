//! Reads many small files of a bucket concurrently, so that its latency does not add up.

use super::{Download, Storage};
use futures_util::{StreamExt, stream};
use object_store::ObjectStoreExt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread::Scope;

/// The most requests in progress, and the most files that wait for the reader.
const WINDOW: usize = 64;
/// The most bytes of all those files together.
const MAX_BYTES: u64 = 48 << 20;

/// A part of [`MAX_BYTES`], which is returned when this is dropped.
struct Reservation {
    available: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.available.fetch_add(self.bytes, Relaxed);
    }
}

impl Storage {
    /// Opens these files in order, as [`Storage::read`] does, and downloads them ahead on a thread.
    pub fn read_ahead<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        names: impl Iterator<Item = String> + Clone + Send + 's,
    ) -> impl Iterator<Item = io::Result<Download<'s>>> {
        let (sender, fetched) = mpsc::sync_channel(WINDOW);
        // A directory has no such latency.
        if self.root.is_none() {
            let ahead = names.clone();
            scope.spawn(move || {
                let available = Arc::new(AtomicU64::new(MAX_BYTES));
                let files = stream::iter(ahead).map(|name| self.fetch(name, &available));
                let mut files = files.buffered(WINDOW);
                // It waits for the reader outside `block_on`, where the reader can use the runtime.
                while let Some(file) = self.runtime.block_on(files.next())
                    && sender.send(file).is_ok()
                {}
            });
        }
        names.map(move |name| match fetched.recv() {
            Ok(Some((bytes, _))) => Ok(Download::complete(self, bytes)),
            Ok(None) | Err(_) => self.read(&name),
        })
    }

    /// `None` if the file is too large now, or after an error. The reader then requests it again.
    async fn fetch(
        &self,
        name: String,
        available: &Arc<AtomicU64>,
    ) -> Option<(bytes::Bytes, Reservation)> {
        let file = self.reader().get(&self.path(&name)).await.ok()?;
        let bytes = file.meta.size;
        available.try_update(Relaxed, Relaxed, |left| left.checked_sub(bytes)).ok()?;
        let reservation = Reservation { available: Arc::clone(available), bytes };
        Some((file.bytes().await.ok()?, reservation))
    }
}
