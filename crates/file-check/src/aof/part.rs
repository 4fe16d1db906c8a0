//! One file: read once from its beginning, in pieces, and shortened if that is wanted.

use super::words::{hint, named, reason, why};
use super::{Failure, Task, tell};
use crate::rdb;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::os::unix::ffi::OsStrExt;
use store::aof::check::{Checker, Reason, Stop};

/// How much is read at a time, in bytes.
const CHUNK: usize = 64 * 1024;

pub(super) struct Part<'a> {
    /// What it is called.
    pub(super) name: &'a [u8],
    pub(super) path: &'a [u8],
    /// No other part follows: only then may it be shortened.
    pub(super) is_last: bool,
    /// It begins with a snapshot.
    pub(super) has_preamble: bool,
}

pub(super) enum Verdict {
    Sound,
    Empty,
    /// What was not sound has been cut off.
    Shortened,
    /// What was later has been cut off.
    EndsAt(i64),
}

impl Part<'_> {
    /// Checks it, and does what is wanted. `lines`: Redis counts them on from file to file.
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
        let (sound, stop) = self.read(&file, task.until, lines)?;
        match (stop.map(|stop| stop.why), task.until) {
            (Some(Reason::BadTime), _) => return Err(b"Invalid timestamp annotation".to_vec()),
            (Some(Reason::Late), Some(time)) => return self.end_at(&file, sound, time),
            _ => {}
        }
        if let Some(text) = stop.and_then(|stop| reason(stop, self.name, self.path)) {
            tell(&text);
        }
        if let Some(time) = task.until.filter(|_| sound == size) {
            tell(&named("Truncate nothing in AOF ", self.name, &format!(" to timestamp {time}")));
            return Ok(Verdict::Sound);
        }
        // It may have grown while it was read.
        let diff = size.cast_signed() - sound.cast_signed();
        let counts = format!(", size={size}, ok_up_to={sound}, ok_up_to_line={lines}, diff={diff}");
        tell(&named("AOF analyzed: filename=", self.name, &counts));
        if let Some(hint) = stop.and_then(hint) {
            eprintln!("{hint}");
        }
        match (diff > 0, task.fix) {
            (false, _) => Ok(Verdict::Sound),
            (true, true) => self.shorten(&file, size, sound),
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

    /// Up to where it is sound, and why no further.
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
            tell(b"RDB preamble is OK, proceeding with AOF tail...");
        }
        let begin = file.stream_position().map_err(failed)?;
        let mut checker = Checker::new(begin, until);
        let stop = feed(&mut checker, &mut file).map_err(failed)?;
        *lines += checker.lines();
        Ok((checker.sound(), stop))
    }

    /// Cuts off what is later than a time.
    fn end_at(&self, file: &File, sound: u64, time: i64) -> Result<Verdict, Failure> {
        let about = |before, after: &str| Err(named(before, self.path, after));
        if sound == 0 {
            return about("AOF ", &format!(" has nothing before timestamp {time}, aborting..."));
        }
        let failed = "Failed to truncate AOF ";
        if !self.is_last {
            return about(
                failed,
                &format!(
                    " to timestamp {time} to offset {sound} because it is not the last file.\n\
                     If you insist, please delete all files after this file according to the \
                     manifest file and delete the corresponding records in manifest file manually. \
                     Then re-run redis-check-aof."
                ),
            );
        }
        match file.set_len(sound) {
            Ok(()) => Ok(Verdict::EndsAt(time)),
            Err(_) => about(failed, &format!(" to timestamp {time}")),
        }
    }

    /// Cuts off what is not sound, if whoever is asked agrees.
    fn shorten(&self, file: &File, size: u64, sound: u64) -> Result<Verdict, Failure> {
        let failed = "Failed to truncate AOF ";
        if !self.is_last {
            return Err(named(failed, self.name, " because it is not the last file"));
        }
        let lost = size - sound;
        let plan = format!(" from {size} bytes, with {lost} bytes, to {sound} bytes");
        tell(&named("This will shrink the AOF ", self.name, &plan));
        let mut out = io::stdout();
        let _ = out.write_all(b"Continue? [y/N]: ").and_then(|()| out.flush());
        let mut answer = [0];
        if io::stdin().read_exact(&mut answer).is_err() || !answer.eq_ignore_ascii_case(b"y") {
            return Err(b"Aborting...".to_vec());
        }
        if self.size(file)? != size {
            return Err(named("AOF ", self.name, " has changed meanwhile: a server writes to it"));
        }
        file.set_len(sound).map_err(|_| named(failed, self.name, ""))?;
        Ok(Verdict::Shortened)
    }
}

/// Has the whole file checked, or as much of it as is needed: why no more.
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
