//! Writes and reads one shard's snapshot: an RDB file, compressed with gzip and possibly encrypted.

use super::archive::Archive;
use super::encryption::Writer;
use super::manifest::{Origin, Shard, hex};
use super::primaries::Primary;
use super::progress::Progress;
use super::segment::{Cursor, Position};
use super::{Error, Result, clock, memory};
use client::info::Info;
use client::{Connector, snapshot};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use object_storage::SpillBuffer;
use planner::{Member, Slots};
use sha2::{Digest, Sha256};
use std::io::{self, Read, Write};
use std::time::Duration;
use store::indexes::DEFINITION_FIELD;
use store::rdb::{self, Batch, Item, KeyRead, Reader, Settings};
use store::value::View;
use survey::name;
use transfer::peer::Peer;
use wire::slot::{SLOTS, slot};

/// How long a server may be silent while it makes its snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);
const CHUNK: usize = 64 << 10;
/// A value that needs more memory is not decoded.
const MAX_DECODED: usize = 4 << 20;
/// How often a snapshot is requested, if the log has passed its offset before that is known.
const LOCATE_ATTEMPTS: usize = 3;

/// Returns the position in the log at which a shard has this replication offset and these slots.
pub(super) type Locator<'l> = &'l (dyn Fn(Cursor) -> Option<Located> + Sync);

#[derive(Default)]
pub(super) struct Located {
    pub(super) position: Position,
    /// The time of the shard's last command before it.
    pub(super) time: u64,
}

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
    /// The encoded command that creates a search index or an alias.
    Index(&'r [u8]),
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
    foreign_keys: u64,
    /// The keys that the server has announced for its databases.
    announced_keys: u64,
    highest_database: u32,
}

impl<'d> Decoder<'d> {
    fn new(slots: &'d Slots, progress: &'d Progress) -> io::Result<Self> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret).map_err(io::Error::other)?;
        let reader = Reader::bounded(Settings::detached(secret), MAX_DECODED);
        Ok(Decoder {
            reader,
            slots,
            progress,
            keys: 0,
            foreign_keys: 0,
            announced_keys: 0,
            highest_database: 0,
        })
    }

    /// The batch also has the keys of other shards.
    fn decode(&mut self, mut bytes: &[u8]) -> io::Result<Batch> {
        let (mut batch, before) = (Batch::with_room(bytes.len()), self.keys);
        self.reader.read(&mut bytes, &mut batch).map_err(io::Error::other)?;
        let is_own = self.owns();
        for read in batch.iter() {
            let (key, db) = match read {
                rdb::Read::Key(read) => (read.key, read.db),
                rdb::Read::Item(Item::Oversized(item)) => (&item.key[..], item.db),
                rdb::Read::Item(Item::ResizeDb { keys, .. }) => {
                    self.announced_keys = self.announced_keys.saturating_add(*keys);
                    continue;
                }
                rdb::Read::Item(_) => continue,
            };
            if is_own(key) {
                (self.keys, self.highest_database) = (self.keys + 1, self.highest_database.max(db));
            } else {
                self.foreign_keys += 1;
            }
        }
        self.progress.add(self.keys - before);
        Ok(batch)
    }

    fn owns(&self) -> impl Fn(&[u8]) -> bool + use<'d> {
        let (slots, is_whole) = (self.slots, self.slots.len() == SLOTS);
        move |key| is_whole || slots.contains(slot(key))
    }

    /// Fails unless the file has as many keys as it has announced, and as the server has `counted`.
    /// It may have more, because a server does not count the keys that it is importing.
    fn check_count(&self, counted: Option<u64>) -> io::Result<()> {
        let found = self.keys + self.foreign_keys;
        let expected = counted.into_iter().fold(self.announced_keys, u64::max);
        if found < expected {
            return Err(io::Error::other(format!(
                "it had {expected} keys, but its snapshot has {found}. Run the command again"
            )));
        }
        Ok(())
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

/// A snapshot that a primary has begun to make.
struct Transfer {
    server: Peer,
    /// The primary's INFO just before the request.
    info: Info,
    cursor: Cursor,
    located: Located,
}

impl Transfer {
    /// Asks for a snapshot, as a replica would. `None` if the server has other slots or another
    /// role than in the survey.
    fn request(
        (primary, connector): (&Primary, &Connector),
        locator: Option<Locator<'_>>,
    ) -> std::result::Result<Option<Self>, String> {
        for _ in 0..LOCATE_ATTEMPTS {
            let mut server = Peer::open(&primary.endpoint, connector)?;
            let info = Info(server.query_text(&["INFO"])?);
            if info.is_replica() || served_slots(&mut server, &info)? != primary.slots {
                return Ok(None);
            }
            // It then needs no buffer for a replication stream, and no file. Old servers refuse
            // these.
            for [option, value] in [["rdb-only", "1"], ["capa", "eof"], ["capa", "backup"]] {
                server.call(&["REPLCONF", option, value])?;
            }
            let link = &mut server.link;
            let start = link
                .set_timeout(SNAPSHOT_TIMEOUT)
                .and_then(|()| snapshot::request_with_offset(link));
            let (replid, offset) =
                start.map_err(|error| server.error_text(client::reason(&error)))?;
            let cursor =
                Cursor { replid, offset, slots: primary.slots.clone(), ..Cursor::default() };
            let located = locator.map_or(Some(Located::default()), |locate| locate(cursor.clone()));
            if let Some(located) = located {
                return Ok(Some(Transfer { server, info, cursor, located }));
            }
        }
        Err(format!("{}: the log does not continue its snapshot", name(&primary.address)))
    }

    /// The keys that INFO has shown, if no write has come between that and the snapshot. The
    /// replication offset counts writes only while there is a backlog.
    fn counted_keys(&self) -> Option<u64> {
        let Transfer { info, cursor, .. } = self;
        let is_same_state = info.number("repl_backlog_active") == Some(1)
            && info.field("master_replid") == Some(&cursor.replid)
            && info.number("master_repl_offset") == Some(cursor.offset);
        is_same_state.then(|| info.databases().map(|database| database.keys).sum())
    }
}

fn served_slots(server: &mut Peer, info: &Info) -> std::result::Result<Slots, String> {
    if info.mode() != "cluster" {
        return Ok(Slots::all());
    }
    let nodes = server.query_text(&["CLUSTER", "NODES"])?;
    let member = Member::read(&nodes, server.link.endpoint().host());
    member.map(|member| member.node.slots).map_err(|why| server.error_text(why))
}

/// Downloads a primary's snapshot into `file`. `None` if it no longer serves the same slots.
pub(super) fn save(
    source @ (primary, _): (&Primary, &Connector),
    (archive, file): (&Archive, &str),
    locator: Option<Locator<'_>>,
    progress: &Progress,
) -> Result<Option<Shard>> {
    let of_file = |error| archive.error(file, error);
    let upload = archive.keys.encrypt(Summed::new(archive.write(file)?)).map_err(of_file)?;
    let Some(mut transfer) = Transfer::request(source, locator).map_err(Error::Server)? else {
        return Ok(None);
    };
    let (name, time) = (transfer.server.name.clone(), clock::now().max(transfer.located.time));
    let of_server = |error| Error::Server(format!("{name}: {}", client::reason(&error)));
    let size = snapshot::size(&mut transfer.server.link).map_err(of_server)?;
    let mut receiver = Receiver {
        decoder: Decoder::new(&primary.slots, progress).map_err(of_file)?,
        file: GzEncoder::new(upload, Compression::new(2)),
        has_file_failed: false,
    };
    if let Err(error) = snapshot::receive(&mut transfer.server.link, &size, &mut receiver) {
        return Err(if receiver.has_file_failed { of_file(error) } else { of_server(error) });
    }
    let Receiver { decoder, file: encoder, .. } = receiver;
    decoder.finish().map_err(of_server)?;
    decoder.check_count(transfer.counted_keys()).map_err(of_server)?;
    let Summed { inner, digest, bytes } =
        encoder.finish().and_then(Writer::finish).map_err(of_file)?;
    inner.finish().map_err(of_file)?;
    let Cursor { replid, offset, slots, .. } = transfer.cursor;
    let memory = memory::in_use(&transfer.info);
    Ok(Some(Shard {
        file: file.into(),
        bytes,
        sha256: hex(digest),
        recipients: archive.keys.recipients(),
        time,
        slots,
        keys: decoder.keys,
        database: decoder.highest_database,
        position: transfer.located.position,
        origin: Some(Origin { replid, offset, memory, foreign_keys: decoder.foreign_keys }),
    }))
}

fn damaged(archive: &Archive, shard: &Shard, why: impl std::fmt::Display) -> Error {
    archive.error(&shard.file, io::Error::other(format!("it is damaged or cannot be read: {why}")))
}

fn open<'a>(archive: &'a Archive, shard: &Shard) -> Result<Summed<impl Read + use<'a>>> {
    archive.read(&shard.file).map(Summed::new)
}

/// Reads the rest of a file, and compares it with the manifest.
fn check_rest(archive: &Archive, shard: &Shard, mut file: Summed<impl Read>) -> Result<()> {
    io::copy(&mut file, &mut io::sink()).map_err(|error| archive.error(&shard.file, error))?;
    if file.bytes != shard.bytes || hex(file.digest) != shard.sha256 {
        return Err(damaged(archive, shard, "it differs from the manifest's checksum"));
    }
    Ok(())
}

/// Verifies that a file is the one that was decoded when it was saved.
pub(super) fn check(archive: &Archive, shard: &Shard) -> Result<()> {
    check_rest(archive, shard, open(archive, shard)?)
}

/// Fails if a file is encrypted, and its secret key has not been given.
pub(super) fn check_key(archive: &Archive, shard: &Shard) -> Result<()> {
    let identity = archive.keys.identity_for(&shard.recipients);
    identity.map(drop).map_err(|error| archive.error(&shard.file, error))
}

/// Passes a shard's records to `take`, and returns the number of keys in other slots. The file's
/// checksum is known to be right only at the end.
pub(super) fn read(
    archive: &Archive,
    shard: &Shard,
    progress: &Progress,
    mut take: impl FnMut(Record<'_>) -> Result<()>,
) -> Result<u64> {
    let failed = |error| damaged(archive, shard, error);
    check_key(archive, shard)?;
    let mut stored = open(archive, shard)?;
    let mut file =
        GzDecoder::new(archive.keys.decrypt(&mut stored, &shard.recipients).map_err(failed)?);
    let mut decoder = Decoder::new(&shard.slots, progress).map_err(failed)?;
    let (is_own, mut buffer, mut payload) =
        (decoder.owns(), vec![0; CHUNK], SpillBuffer::default());
    while let count @ 1.. = file.read(&mut buffer).map_err(failed)? {
        for read in decoder.decode(&buffer[..count]).map_err(failed)?.iter() {
            match read {
                rdb::Read::Key(read) => {
                    if let Some(value) = read.view().filter(|_| is_own(read.key)) {
                        take(Record::Key(&read, Value::Decoded(value)))?;
                    }
                }
                rdb::Read::Item(Item::PayloadPart(part)) => payload.extend_from_slice(part),
                rdb::Read::Item(Item::Oversized(item)) => {
                    let mut payload = std::mem::take(&mut payload);
                    payload.extend_from_slice(&item.value.clone().into_bytes());
                    if is_own(&item.key) {
                        take(Record::Key(&item.into(), Value::Payload(&payload)))?;
                    }
                }
                rdb::Read::Item(Item::Function(text)) => take(Record::Function(text))?,
                rdb::Read::Item(Item::Aux { key, value }) if key == DEFINITION_FIELD.as_bytes() => {
                    take(Record::Index(value))?;
                }
                rdb::Read::Item(_) => {}
            }
        }
    }
    decoder.finish().map_err(failed)?;
    drop(file);
    check_rest(archive, shard, stored)?;
    if decoder.keys != shard.keys {
        let why = format!("it has {} keys, and the manifest {}", decoder.keys, shard.keys);
        return Err(damaged(archive, shard, why));
    }
    Ok(decoder.foreign_keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_with_fewer_keys_than_its_server_is_rejected() {
        let (slots, progress) = (Slots::all(), Progress::new("", 0));
        for (announced, counted, is_valid) in
            [(1, None, true), (1, Some(1), true), (2, None, false), (1, Some(2), false)]
        {
            let file = [&b"REDIS0010\xFE\0\xFB"[..], &[announced, 0], b"\0\x01k\x01v\xFF", &[0; 8]];
            let mut decoder = Decoder::new(&slots, &progress).unwrap();
            decoder.decode(&file.concat()).unwrap();
            decoder.finish().unwrap();
            assert_eq!(decoder.check_count(counted).is_ok(), is_valid, "{announced} {counted:?}");
        }
    }
}
