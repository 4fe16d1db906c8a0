//! Parses nutcracker's options as getopt does: bundled, abbreviated and mixed with operands.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;

/// The action that the options select.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Task {
    Help,
    Version,
    DescribeStats,
    TestFile,
    Serve,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Arguments {
    pub(super) task: Task,
    pub(super) in_background: bool,
    /// Log level, from 0 to 11.
    pub(super) verbosity: u32,
    pub(super) log: Option<PathBuf>,
    pub(super) file: Option<PathBuf>,
    pub(super) pid_file: Option<PathBuf>,
    pub(super) stats: Stats,
}

/// Address of the stats listener.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Stats {
    pub(super) address: String,
    pub(super) port: u16,
}

/// The kind of value that an option takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    Nothing,
    Number,
    Text,
    File,
}

const OPTIONS: [(u8, &str, ValueKind); 13] = [
    (b'h', "help", ValueKind::Nothing),
    (b'V', "version", ValueKind::Nothing),
    (b't', "test-conf", ValueKind::Nothing),
    (b'd', "daemonize", ValueKind::Nothing),
    (b'D', "describe-stats", ValueKind::Nothing),
    (b'v', "verbose", ValueKind::Number),
    (b'o', "output", ValueKind::File),
    (b'c', "conf-file", ValueKind::File),
    (b's', "stats-port", ValueKind::Number),
    (b'i', "stats-interval", ValueKind::Number),
    (b'a', "stats-addr", ValueKind::Text),
    (b'p', "pid-file", ValueKind::File),
    (b'm', "mbuf-size", ValueKind::Number),
];

/// Valid `--mbuf-size` values. The option is validated but has no effect.
const BUFFERS: std::ops::RangeInclusive<u32> = 512..=16_777_216;

impl Arguments {
    /// Parses the arguments after the program name.
    pub(super) fn read(words: &[OsString]) -> Result<Self, String> {
        let mut arguments = Arguments {
            task: Task::Serve,
            in_background: false,
            verbosity: 5,
            log: None,
            file: None,
            pid_file: None,
            stats: Stats { address: String::from("0.0.0.0"), port: 22222 },
        };
        let mut words: VecDeque<Vec<u8>> =
            words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let mut others = Vec::new();
        while let Some(word) = words.pop_front() {
            match &word[..] {
                b"--" => others.extend(words.drain(..)),
                [b'-', b'-', long @ ..] => arguments.long(long, &mut words)?,
                [b'-', short @ ..] if !short.is_empty() => arguments.short(short, &mut words)?,
                _ => others.push(word),
            }
        }
        // nutcracker itself would ignore an operand and use its default file.
        let file = others.into_iter().next().map(|word| PathBuf::from(OsString::from_vec(word)));
        arguments.file = arguments.file.or(file);
        Ok(arguments)
    }

    /// Parses bundled short options; the last one may take a value.
    fn short(&mut self, letters: &[u8], words: &mut VecDeque<Vec<u8>>) -> Result<(), String> {
        for (at, letter) in letters.iter().enumerate() {
            let Some((_, _, takes)) = OPTIONS.iter().find(|(short, ..)| short == letter) else {
                return Err(format!("invalid option -- '{}'", letter.escape_ascii()));
            };
            let rest = &letters[at + 1..];
            if *takes == ValueKind::Nothing {
                self.set(*letter, Vec::new())?;
                continue;
            }
            let value = if rest.is_empty() { words.pop_front() } else { Some(rest.to_vec()) };
            return self.set(*letter, value.ok_or_else(|| missing_value(*letter, *takes))?);
        }
        Ok(())
    }

    /// Parses a long option, given in full or as a unique prefix.
    fn long(&mut self, word: &[u8], words: &mut VecDeque<Vec<u8>>) -> Result<(), String> {
        let equals = word.iter().position(|byte| *byte == b'=');
        let name = &word[..equals.unwrap_or(word.len())];
        let begun = || OPTIONS.iter().filter(|(_, long, _)| long.as_bytes().starts_with(name));
        let exact = begun().find(|(_, long, _)| long.as_bytes() == name);
        let only = begun().next().filter(|_| begun().count() == 1);
        let value = equals.map(|at| word[at + 1..].to_vec());
        let (letter, takes) = match exact.or(only) {
            Some((letter, _, takes)) if *takes != ValueKind::Nothing || value.is_none() => {
                (*letter, *takes)
            }
            _ => return Err(format!("invalid option -- '--{}'", word.escape_ascii())),
        };
        let value = match takes {
            ValueKind::Nothing => Some(Vec::new()),
            _ => value.or_else(|| words.pop_front()),
        };
        self.set(letter, value.ok_or_else(|| missing_value(letter, takes))?)
    }

    fn set(&mut self, letter: u8, value: Vec<u8>) -> Result<(), String> {
        let number = || {
            let text = str::from_utf8(&value).ok().filter(|text| !text.starts_with('+'));
            let number = text.and_then(|text| text.parse::<u32>().ok());
            number.ok_or_else(|| missing_value(letter, ValueKind::Number))
        };
        match letter {
            b'h' => self.task = Task::Help,
            b'D' if self.task != Task::Help => self.task = Task::DescribeStats,
            b'V' if matches!(self.task, Task::Serve | Task::TestFile) => self.task = Task::Version,
            b't' if self.task == Task::Serve => self.task = Task::TestFile,
            b'd' => self.in_background = true,
            b'v' => self.verbosity = number()?,
            b's' => {
                let port = number()?;
                let valid = u16::try_from(port).ok().filter(|port| *port > 0);
                self.stats.port =
                    valid.ok_or_else(|| format!("option -s value {port} is not a valid port"))?;
            }
            b'i' => drop(number()?),
            b'm' if !BUFFERS.contains(&number()?) => {
                let (least, most) = (BUFFERS.start(), BUFFERS.end());
                return Err(format!("mbuf chunk size must be between {least} and {most} bytes"));
            }
            b'a' => self.stats.address = String::from_utf8_lossy(&value).into_owned(),
            b'o' => self.log = Some(path(value)),
            b'c' => self.file = Some(path(value)),
            b'p' => self.pid_file = Some(path(value)),
            _ => {}
        }
        Ok(())
    }
}

fn path(value: Vec<u8>) -> PathBuf {
    PathBuf::from(OsString::from_vec(value))
}

fn missing_value(letter: u8, takes: ValueKind) -> String {
    let what = match takes {
        ValueKind::File => "file name",
        ValueKind::Text => "string",
        _ => "number",
    };
    format!("option -{} requires a {what}", char::from(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Result<Arguments, String> {
        Arguments::read(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn options_may_be_bundled_abbreviated_and_joined_to_values() {
        let expected = Arguments {
            task: Task::TestFile,
            in_background: true,
            verbosity: 11,
            log: Some("l".into()),
            file: Some("f.yml".into()),
            pid_file: Some("p".into()),
            stats: Stats { address: String::from("::1"), port: 1 },
        };
        for line in [
            "-td -v 11 -o l -c f.yml -p p -s 1 -a ::1 -i 5 -m 512",
            "-tdv11 -ol -cf.yml -pp -s1 -a::1 -i5 -m16777216",
            "--test --daemonize --verb=11 --out l --conf-file=f.yml --pid p --stats-port 1 \
             --stats-a=::1",
            "-t f.yml -d -v 11 -o l -p p -s 1 -a ::1",
        ] {
            assert_eq!(read(line).as_ref(), Ok(&expected), "{line}");
        }
    }

    #[test]
    fn errors_match_nutcracker() {
        for (line, why) in [
            ("-x", "invalid option -- 'x'"),
            ("--stats", "invalid option -- '--stats'"),
            ("--help=1", "invalid option -- '--help=1'"),
            ("-v", "option -v requires a number"),
            ("-v x", "option -v requires a number"),
            ("-s +1", "option -s requires a number"),
            ("-s 0", "option -s value 0 is not a valid port"),
            ("-t -c", "option -c requires a file name"),
            ("-a", "option -a requires a string"),
            ("-m 1", "mbuf chunk size must be between 512 and 16777216 bytes"),
        ] {
            assert_eq!(read(line), Err(String::from(why)), "{line}");
        }
    }
}
