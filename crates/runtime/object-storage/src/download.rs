//! Reads a file, and continues at the same byte if its connection breaks.
//!
//! `object_store` continues only within the retry time, which it counts from the first request.

use crate::Storage;
use bytes::{Buf, Bytes};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{GetOptions, GetRange, ObjectStoreExt};
use std::io::{self, Read};

/// How often a download is continued without getting a byte in between.
const MAX_ATTEMPTS: u32 = 3;

/// A file that is being read.
pub struct Download<'s> {
    storage: &'s Storage,
    path: Path,
    /// Identifies the content, which must be the same for all parts.
    e_tag: Option<String>,
    size: u64,
    received: u64,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
}

impl<'s> Download<'s> {
    pub(crate) fn open(storage: &'s Storage, path: Path) -> io::Result<Self> {
        let reply = storage.run(storage.reader().get(&path))?;
        let (e_tag, size) = (reply.meta.e_tag.clone(), reply.meta.size);
        let chunks = reply.into_stream();
        Ok(Download { storage, path, e_tag, size, received: 0, chunks, chunk: Bytes::new() })
    }

    /// A file that has been received already.
    pub(crate) fn complete(storage: &'s Storage, chunk: Bytes) -> Self {
        let (path, size, chunks) = (Path::default(), chunk.len() as u64, stream::empty().boxed());
        Download { storage, path, e_tag: None, size, received: size, chunks, chunk }
    }

    fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        for _ in 0..MAX_ATTEMPTS {
            match self.storage.run(self.chunks.try_next()) {
                Err(_) if self.received < self.size => self.request_rest()?,
                result => return result,
            }
        }
        self.storage.run(self.chunks.try_next())
    }

    fn request_rest(&mut self) -> io::Result<()> {
        let (range, if_match) = (Some(GetRange::Offset(self.received)), self.e_tag.clone());
        let options = GetOptions { range, if_match, ..GetOptions::default() };
        let reply = self.storage.run(self.storage.reader().get_opts(&self.path, options))?;
        self.chunks = reply.into_stream();
        Ok(())
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.next_chunk()? else { break };
            self.received += chunk.len() as u64;
            self.chunk = chunk;
        }
        (&mut self.chunk).reader().read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_download_continues_unless_the_file_has_changed() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap(), false).unwrap();
        let content = Vec::from_iter((0..100_000).map(|index| (index % 251) as u8));
        storage.put("file", content.clone()).unwrap();
        let reset = |download: &mut Download<'_>| {
            let error = object_store::Error::Generic { store: "test", source: "reset".into() };
            download.chunks = stream::iter([Err(error)]).boxed();
        };
        let (mut download, mut read) = (storage.read("file").unwrap(), Vec::new());
        for _ in 0..2 * MAX_ATTEMPTS {
            (&mut download).take(9000).read_to_end(&mut read).unwrap();
            assert!(download.received < download.size);
            reset(&mut download);
        }
        download.read_to_end(&mut read).unwrap();
        assert!(read == content);

        let mut download = storage.read("file").unwrap();
        reset(&mut download);
        storage.put("file", b"other".to_vec()).unwrap();
        assert!(download.read_to_end(&mut read).is_err());
    }
}
