//! `redis-check-rdb`: validates an RDB file, with the output of Redis's tool.
//!
//! The file is streamed once, and values are discarded after validation.

mod messages;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use store::indexes::DEFINITION_FIELD;
use store::rdb::{Checksum, Error, ErrorKind, Item, Reader, Settings};

const USAGE: &str = "Usage: redis-check-rdb <rdb-file-name>";
/// How much is read at a time, in bytes.
const CHUNK: usize = 64 * 1024;
/// The first version of the format that ends in a checksum.
const SUMMED_SINCE: u32 = 5;

/// Checks the file that the arguments name.
pub fn main(args: &[Vec<u8>]) -> ExitCode {
    let [word] = args else {
        eprintln!("{USAGE}");
        return ExitCode::FAILURE;
    };
    match word.as_slice() {
        b"-v" | b"--version" => {
            println!("redis-check-rdb {} (Holdfast {})", wire::REDIS_VERSION, wire::VERSION);
            ExitCode::SUCCESS
        }
        b"--help" => {
            println!("{USAGE}");
            ExitCode::SUCCESS
        }
        path => {
            let file = File::open(OsStr::from_bytes(path));
            match check(path, file.map(|file| BufReader::with_capacity(CHUNK, file))) {
                Ok(true) => ExitCode::SUCCESS,
                Ok(false) => ExitCode::FAILURE,
                Err(error) => {
                    eprintln!("{}: {error}", String::from_utf8_lossy(path));
                    ExitCode::FAILURE
                }
            }
        }
    }
}

/// Returns whether the snapshot is valid, or an error if it cannot be read. Bytes after it are not
/// consumed.
pub(crate) fn check(name: &[u8], file: io::Result<impl BufRead>) -> io::Result<bool> {
    let mut reporter = Reporter::default();
    reporter.line(0, &[b"Checking RDB file ", name].concat());
    let mut file = file?;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(io::Error::other)?;
    let mut reader = Reader::checking(Settings::detached(secret));
    let result = loop {
        let all = match file.fill_buf() {
            Ok([]) => break reader.finish(),
            Ok(all) => all,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        let mut bytes = all;
        let ended = take(&mut reader, &mut bytes, &mut reporter);
        let taken = all.len() - bytes.len();
        file.consume(taken);
        match ended {
            Ok(false) => {}
            Ok(true) => break Ok(()),
            Err(error) => break Err(error),
        }
    };
    match &result {
        Ok(()) => reporter.line(reader.offset(), b"\\o/ RDB looks OK! \\o/"),
        Err(error) => reporter.error(&reader, error),
    }
    reporter.counts();
    Ok(result.is_ok())
}

/// Reports the items in `bytes`. Returns whether the end was reached; later bytes stay in `bytes`.
fn take(reader: &mut Reader, bytes: &mut &[u8], reporter: &mut Reporter) -> Result<bool, Error> {
    while let Some(item) = reader.next(bytes)? {
        let offset = reader.offset();
        match item {
            Item::Header { version } => reporter.version = version,
            // It has the last writes, and may be large.
            Item::Aux { key, value } if key == b"repl-history" => {
                let line = format!("AUX FIELD repl-history = ({} bytes)", value.len());
                reporter.line(offset, line.as_bytes());
            }
            // It has line breaks.
            Item::Aux { key, value } if key == DEFINITION_FIELD.as_bytes() => {
                let line = format!("AUX FIELD {DEFINITION_FIELD} = '{}'", value.escape_ascii());
                reporter.line(offset, line.as_bytes());
            }
            Item::Aux { key, value } => {
                let (key, value) = (messages::shown(&key), messages::shown(&value));
                reporter.line(offset, &[b"AUX FIELD ", key, b" = '", value, b"'"].concat());
            }
            Item::ModuleAux { module } => {
                reporter.line(offset, format!("MODULE AUX for: {module}").as_bytes());
            }
            Item::SelectDb(db) => reporter.line(offset, format!("Selecting DB ID {db}").as_bytes()),
            Item::Key(key) | Item::Oversized(key) => reporter.key(key.expires),
            Item::Skipped { expires } => reporter.key(expires),
            Item::ResizeDb { .. }
            | Item::SlotImport { .. }
            | Item::Function(_)
            | Item::PayloadPart(_) => {}
            Item::End { checksum } => {
                match checksum {
                    Checksum::Verified => reporter.line(offset, b"Checksum OK"),
                    Checksum::Absent if reporter.version >= SUMMED_SINCE => {
                        reporter.line(offset, messages::NOT_SUMMED.as_bytes());
                    }
                    Checksum::Absent => {}
                }
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Key counts and progress output. Write errors are ignored: the exit status also reports the
/// result.
struct Reporter {
    /// The RDB version.
    version: u32,
    keys: u64,
    expires: u64,
    expired: u64,
    /// When the check began, in Unix milliseconds.
    began: u64,
}

impl Default for Reporter {
    fn default() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let began = now.as_millis() as u64;
        Reporter { version: 0, keys: 0, expires: 0, expired: 0, began }
    }
}

impl Reporter {
    fn line(&self, offset: u64, text: &[u8]) {
        let line = [format!("[offset {offset}] ").as_bytes(), text, b"\n"].concat();
        let _ = io::stdout().write_all(&line);
    }

    fn key(&mut self, expires: Option<u64>) {
        self.keys += 1;
        self.expires += u64::from(expires.is_some());
        self.expired += u64::from(expires.is_some_and(|at| at < self.began));
    }

    fn error(&mut self, reader: &Reader, error: &Error) {
        let stopped = reader.location();
        let offset = if error.kind == ErrorKind::Truncated { stopped.offset } else { error.offset };
        let _ = io::stdout().write_all(b"--- RDB ERROR DETECTED ---\n");
        self.line(offset, messages::reason(&error.kind, &stopped).as_bytes());
        let additional = |text: &[u8]| {
            let _ = io::stdout().write_all(&[b"[additional info] ", text, b"\n"].concat());
        };
        additional(format!("While doing: {}", messages::doing(stopped.phase)).as_bytes());
        if let Some(key) = stopped.key {
            additional(&[b"Reading key '", messages::shown(key), b"'"].concat());
        }
        // Before the first key Redis takes itself to be reading type 0.
        if let Some(code) = stopped.code.or((self.keys == 0).then_some(0)) {
            additional(format!("Reading type {code} ({})", messages::type_name(code)).as_bytes());
        }
        // The key was read, if not its value.
        self.keys += u64::from(stopped.key.is_some());
    }

    fn counts(&self) {
        let Reporter { keys, expires, expired, .. } = self;
        let counts = format!(
            "[info] {keys} keys read\n[info] {expires} expires\n[info] {expired} already expired\n"
        );
        let _ = io::stdout().write_all(counts.as_bytes());
    }
}
