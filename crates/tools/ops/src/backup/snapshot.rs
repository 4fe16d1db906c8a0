//! Writes and reads one shard's snapshot: an RDB file, compressed with gzip.

use super::archive::Archive;
use super::follow::now;
use super::manifest::{Shard, hex};
use super::primaries::Primary;
use super::progress::Progress;
use super::segment::{Cursor, Position};
use super::{Error, Result};
use crate::doctor::name;
use crate::transfer::peer::Peer;
use client::{Connector, snapshot};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use object_storage::SpillBuffer;
use planner::Slots;
use sha2::{Digest, Sha256};
use std::io::{self, Read, Write};
use std::time::Duration;
use store::rdb::{self, Batch, Item, KeyRead, Reader, Settings};
use store::value::View;
use wire::slot::{SLOTS, slot};

/// How long a server may be silent while it makes its snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);
const CHUNK: usize = 64 << 10;
/// A value that needs more memory is not decoded.
const MAX_DECODED: usize = 4 << 20;
/// How often a snapshot is requested, if the log has passed its offset before that is known.
const LOCATE_ATTEMPTS: usize = 3;

/// Returns the position in the log at which a shard has this replication offset and these slots.
pub(super) type Locator<'l> = &'l (dyn Fn(Cursor) -> Option<Position> + Sync);

/// Counts and hashes the bytes that pass through it.
struct Summed<T> {
    inner: T,
    digest: Sha256,
    bytes: u64,
}

impl<T> Summed<T> {
    fn new(inner: T) -> Self {
        Summed { inner, digest: Sha256::new(), bytes: 0 }
    }

    fn add(&mut self, bytes: &[u8]) -> usize {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
        bytes.len()
    }
}

impl<T: Read> Read for Summed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).map(|count| self.add(&buffer[..count]))
    }
}

impl<T: Write> Write for Summed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes).map(|count| self.add(&bytes[..count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// What a snapshot has.
pub(super) enum Record<'r> {
    Key(&'r KeyRead<'r>, Value<'r>),
    Function(&'r [u8]),
}

pub(super) enum Value<'v> {
    Decoded(View<'v>),
    /// In the format of DUMP, because it is large.
    Payload(&'v [u8]),
}

/// Decodes an RDB file that arrives in pieces, without the keys of other shards.
struct Decoder<'d> {
    reader: Reader,
    slots: &'d Slots,
    progress: &'d Progress,
    keys: u64,
    highest_database: u32,
}

impl<'d> Decoder<'d> {
    fn new(slots: &'d Slots, progress: &'d Progress) -> io::Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(io::Error::other)?;
        let reader = Reader::bounded(Settings::detached(secret), MAX_DECODED);
        Ok(Decoder { reader, slots, progress, keys: 0, highest_database: 0 })
    }

    /// The batch also has the keys of other shards.
    fn decode(&mut self, mut bytes: &[u8]) -> io::Result<Batch> {
        let (mut batch, before) = (Batch::with_room(bytes.len()), self.keys);
        self.reader.read(&mut bytes, &mut batch).map_err(io::Error::other)?;
        let is_own = self.owns();
        for read in batch.iter() {
            let (key, db) = match read {
                rdb::Read::Key(it) => (it.key, it.db),
                rdb::Read::Item(Item::Oversized(it)) => (&it.key[..], it.db),
                rdb::Read::Item(_) => continue,
            };
            if is_own(key) {
                (self.keys, self.highest_database) = (self.keys + 1, self.highest_database.max(db));
            }
        }
        self.progress.add(self.keys - before);
        Ok(batch)
    }

    fn owns(&self) -> impl Fn(&[u8]) -> bool + use<'d> {
        let (slots, is_whole) = (self.slots, self.slots.len() == SLOTS);
        move |key| is_whole || slots.contains(slot(key))
    }

    fn finish(&self) -> io::Result<()> {
        self.reader.finish().map_err(io::Error::other)
    }
}

/// Checks a snapshot while it is stored, so that no backup is made that cannot be restored.
struct Receiver<'d, W> {
    decoder: Decoder<'d>,
    file: W,
    /// The last error was the file's, and not the server's.
    has_file_failed: bool,
}

impl<W: Write> Write for Receiver<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        bytes.chunks(CHUNK).try_for_each(|chunk| self.decoder.decode(chunk).map(drop))?;
        self.file.write_all(bytes).inspect_err(|_| self.has_file_failed = true)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Asks for a snapshot, as a replica would.
fn request(
    (primary, connector): (&Primary, &Connector),
    locator: Option<Locator<'_>>,
) -> std::result::Result<(Peer, Position), String> {
    for _ in 0..LOCATE_ATTEMPTS {
        let mut server = Peer::open(&primary.endpoint, connector)?;
        // It then needs no buffer for a replication stream, and no file. Old servers refuse these.
        for [option, value] in [["rdb-only", "1"], ["capa", "eof"], ["capa", "backup"]] {
            server.call(&["REPLCONF", option, value])?;
        }
        let link = &mut server.link;
        let start =
            link.set_timeout(SNAPSHOT_TIMEOUT).and_then(|()| snapshot::request_with_offset(link));
        let (replid, offset) = start.map_err(|error| server.error_text(client::reason(&error)))?;
        let cursor = Cursor { replid, offset, database: 0, slots: primary.slots.clone() };
        if let Some(position) = locator.map_or(Some(Position::default()), |locate| locate(cursor)) {
            return Ok((server, position));
        }
    }
    Err(format!("{}: the log does not continue its snapshot", name(&primary.address)))
}

/// Downloads a primary's snapshot into `file`.
pub(super) fn save(
    source @ (primary, _): (&Primary, &Connector),
    (archive, file): (&Archive, &str),
    locator: Option<Locator<'_>>,
    progress: &Progress,
) -> Result<Shard> {
    let of_file = |error| archive.error(file, error);
    let upload = Summed::new(archive.storage.write(file).map_err(of_file)?);
    let (mut server, position) = request(source, locator).map_err(Error::Server)?;
    let (name, time) = (server.name.clone(), now());
    let of_server = |error| Error::Server(format!("{name}: {}", client::reason(&error)));
    let size = snapshot::size(&mut server.link).map_err(of_server)?;
    let mut receiver = Receiver {
        decoder: Decoder::new(&primary.slots, progress).map_err(of_file)?,
        file: GzEncoder::new(upload, Compression::new(2)),
        has_file_failed: false,
    };
    if let Err(error) = snapshot::receive(&mut server.link, &size, &mut receiver) {
        return Err(if receiver.has_file_failed { of_file(error) } else { of_server(error) });
    }
    receiver.decoder.finish().map_err(of_server)?;
    let Summed { inner, digest, bytes } = receiver.file.finish().map_err(of_file)?;
    inner.finish().map_err(of_file)?;
    Ok(Shard {
        file: file.into(),
        bytes,
        sha256: hex(digest),
        time,
        slots: primary.slots.clone(),
        keys: receiver.decoder.keys,
        database: receiver.decoder.highest_database,
        position,
    })
}

fn damaged(archive: &Archive, shard: &Shard, why: impl std::fmt::Display) -> Error {
    archive.error(&shard.file, io::Error::other(format!("it is damaged or cannot be read: {why}")))
}

fn open<'a>(archive: &'a Archive, shard: &Shard) -> Result<Summed<impl Read + use<'a>>> {
    archive.storage.read(&shard.file).map(Summed::new).map_err(|it| archive.error(&shard.file, it))
}

/// Reads the rest of a file, and compares it with the manifest.
fn check_rest(archive: &Archive, shard: &Shard, mut file: Summed<impl Read>) -> Result<()> {
    io::copy(&mut file, &mut io::sink()).map_err(|it| archive.error(&shard.file, it))?;
    match file.bytes == shard.bytes && hex(file.digest) == shard.sha256 {
        true => Ok(()),
        false => Err(damaged(archive, shard, "it differs from the manifest's checksum")),
    }
}

/// Verifies that a file is the one that was decoded when it was saved.
pub(super) fn check(archive: &Archive, shard: &Shard) -> Result<()> {
    check_rest(archive, shard, open(archive, shard)?)
}

/// Passes a shard's records to `take`. Its checksum is known to be right only at the end.
pub(super) fn read(
    archive: &Archive,
    shard: &Shard,
    progress: &Progress,
    mut take: impl FnMut(Record<'_>) -> Result<()>,
) -> Result<()> {
    let failed = |error| damaged(archive, shard, error);
    let mut file = GzDecoder::new(open(archive, shard)?);
    let mut decoder = Decoder::new(&shard.slots, progress).map_err(failed)?;
    let (is_own, mut buffer, mut payload) =
        (decoder.owns(), vec![0; CHUNK], SpillBuffer::default());
    while let count @ 1.. = file.read(&mut buffer).map_err(failed)? {
        for read in decoder.decode(&buffer[..count]).map_err(failed)?.iter() {
            match read {
                rdb::Read::Key(it) => {
                    if let Some(value) = it.view().filter(|_| is_own(it.key)) {
                        take(Record::Key(&it, Value::Decoded(value)))?;
                    }
                }
                rdb::Read::Item(Item::PayloadPart(part)) => payload.extend_from_slice(part),
                rdb::Read::Item(Item::Oversized(it)) => {
                    let mut payload = std::mem::take(&mut payload);
                    payload.extend_from_slice(&it.value.clone().into_bytes());
                    if is_own(&it.key) {
                        take(Record::Key(&it.into(), Value::Payload(&payload)))?;
                    }
                }
                rdb::Read::Item(Item::Function(text)) => take(Record::Function(text))?,
                rdb::Read::Item(_) => {}
            }
        }
    }
    decoder.finish().map_err(failed)?;
    check_rest(archive, shard, file.into_inner())
}
