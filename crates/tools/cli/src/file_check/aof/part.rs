//! Checks one file of an AOF in a single streaming pass, and truncates it on request.

use super::messages::{hint, named, reason, why};
use super::{Failure, Task, copy_id, print_line};
use crate::file_check::rdb;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::UNIX_EPOCH;
use store::aof::RESTORE_ANNOTATION;
use store::aof::check::{Checker, Reason, Stop};

/// How much is read at a time, in bytes.
const CHUNK: usize = 64 * 1024;

pub(super) struct Part<'a> {
    /// The file name for messages.
    pub(super) name: &'a [u8],
    pub(super) path: &'a [u8],
    /// Only the last file may be truncated.
    pub(super) is_last: bool,
    /// It begins with a snapshot.
    pub(super) has_preamble: bool,
}

pub(super) enum Verdict {
    Valid,
    Empty,
    /// A corrupt tail was truncated.
    Shortened,
    /// Commands after this timestamp were truncated.
    EndsAt(i64),
}

impl Part<'_> {
    /// Checks the file and performs `task`. `lines` accumulates across files, as in Redis.
    pub(super) fn check(&self, task: Task, lines: &mut u64) -> Result<Verdict, Failure> {
        let path = OsStr::from_bytes(self.path);
        // To be shortened, it must be writable; Redis demands it of every file.
        let file = File::options().read(true).write(true).open(path).map_err(|error| {
            named("Cannot open file ", self.path, &format!(": {}, aborting...", why(&error)))
        })?;
        let size = self.size(&file)?;
        if size == 0 {
            return Ok(Verdict::Empty);
        }
        let (valid_len, stop) = self.read(&file, task.until, lines)?;
        match (stop.map(|stop| stop.why), task.until) {
            (Some(Reason::BadTime), _) => return Err(b"Invalid timestamp annotation".to_vec()),
            (Some(Reason::PastTimestamp), Some(time)) => {
                return self.end_at(&file, valid_len, time);
            }
            _ => {}
        }
        if let Some(text) = stop.and_then(|stop| reason(stop, self.name, self.path)) {
            print_line(&text);
        }
        if let Some(time) = task.until.filter(|_| valid_len == size) {
            print_line(&named(
                "Truncate nothing in AOF ",
                self.name,
                &format!(" to timestamp {time}"),
            ));
            return Ok(Verdict::Valid);
        }
        // It may have grown while it was read.
        let diff = size.cast_signed() - valid_len.cast_signed();
        let counts =
            format!(", size={size}, ok_up_to={valid_len}, ok_up_to_line={lines}, diff={diff}");
        print_line(&named("AOF analyzed: filename=", self.name, &counts));
        if let Some(hint) = stop.and_then(hint) {
            eprintln!("{hint}");
        }
        match (diff > 0, task.fix) {
            (false, _) => Ok(Verdict::Valid),
            (true, true) => self.shorten(&file, size, valid_len),
            (true, false) => {
                let advice = " is not valid. Use the --fix option to try fixing it.";
                Err(named("AOF ", self.name, advice))
            }
        }
    }

    fn size(&self, file: &File) -> Result<u64, Failure> {
        let failed = |_| named("Cannot stat file: ", self.name, ", aborting...");
        file.metadata().map(|data| data.len()).map_err(failed)
    }

    /// Returns the length of the valid prefix and the reason for stopping.
    fn read(
        &self,
        file: &File,
        until: Option<i64>,
        lines: &mut u64,
    ) -> Result<(u64, Option<Stop>), Failure> {
        let failed = |_| named("Failed to read from AOF ", self.name, ", aborting...");
        let mut file = BufReader::with_capacity(CHUNK, file);
        if self.has_preamble {
            if !rdb::check(self.name, Ok(&mut file)).map_err(failed)? {
                return Err(b"RDB preamble of AOF file is not sane, aborting.".to_vec());
            }
            print_line(b"RDB preamble is OK, proceeding with AOF tail...");
        }
        let begin = file.stream_position().map_err(failed)?;
        let mut checker = Checker::new(begin, until);
        let stop = feed(&mut checker, &mut file).map_err(failed)?;
        *lines += checker.lines();
        Ok((checker.valid_up_to(), stop))
    }

    /// Truncates the file for `--truncate-to-timestamp`.
    fn end_at(&self, file: &File, valid_len: u64, time: i64) -> Result<Verdict, Failure> {
        let about = |before, after: &str| Err(named(before, self.path, after));
        if valid_len == 0 {
            return about("AOF ", &format!(" has nothing before timestamp {time}, aborting..."));
        }
        let failed = "Failed to truncate AOF ";
        if !self.is_last {
            return about(
                failed,
                &format!(
                    " to timestamp {time} to offset {valid_len} because it is not the last file.\n\
                     If you insist, please delete all files after this file according to the \
                     manifest file and delete the corresponding records in manifest file manually. \
                     Then re-run redis-check-aof."
                ),
            );
        }
        self.delete_copy_id()?;
        if file.set_len(valid_len).is_err() {
            return about(failed, &format!(" to timestamp {time}"));
        }
        match mark_as_restore(file, valid_len) {
            Ok(()) => Ok(Verdict::EndsAt(time)),
            Err(error) => about(
                "Truncated AOF ",
                &format!(
                    ", but cannot mark it as a restore: {}. A server that has crashed would copy \
                     the removed writes back from its replicas.",
                    why(&error)
                ),
            ),
        }
    }

    /// Truncates the corrupt tail after asking for confirmation.
    fn shorten(&self, file: &File, size: u64, valid_len: u64) -> Result<Verdict, Failure> {
        let failed = "Failed to truncate AOF ";
        if !self.is_last {
            return Err(named(failed, self.name, " because it is not the last file"));
        }
        let lost = size - valid_len;
        let plan = format!(" from {size} bytes, with {lost} bytes, to {valid_len} bytes");
        print_line(&named("This will shrink the AOF ", self.name, &plan));
        let mut out = io::stdout();
        let _ = out.write_all(b"Continue? [y/N]: ").and_then(|()| out.flush());
        let mut answer = [0];
        if io::stdin().read_exact(&mut answer).is_err() || !answer.eq_ignore_ascii_case(b"y") {
            return Err(b"Aborting...".to_vec());
        }
        if self.size(file)? != size {
            return Err(named("AOF ", self.name, " has changed: a server is writing to it"));
        }
        self.delete_copy_id()?;
        file.set_len(valid_len).map_err(|_| named(failed, self.name, ""))?;
        Ok(Verdict::Shortened)
    }

    fn delete_copy_id(&self) -> Result<(), Failure> {
        Ok(copy_id::delete_stored(Path::new(OsStr::from_bytes(self.path)))?)
    }
}

/// Appends the annotation that makes the file, which ends at `len`, authoritative for replicas.
fn mark_as_restore(file: &File, len: u64) -> io::Result<()> {
    let id = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros());
    file.write_all_at(format!("{RESTORE_ANNOTATION}{id}\r\n").as_bytes(), len)?;
    file.sync_all()
}

/// Feeds the file to `checker` until it stops or the file ends.
fn feed(checker: &mut Checker, file: &mut impl BufRead) -> io::Result<Option<Stop>> {
    loop {
        let bytes = match file.fill_buf() {
            Ok([]) => return Ok(checker.finish().err()),
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        if let Err(stop) = checker.take(bytes) {
            return Ok(Some(stop));
        }
        let taken = bytes.len();
        file.consume(taken);
    }
}
