//! Encryption with age. A file is encrypted to public keys, the *recipients*, so the host that
//! writes it cannot read it. The secret key of any one recipient, its *identity*, decrypts it.

use super::{Error, Result};
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor};
use std::fmt::Display;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

/// The largest file of keys.
const MAX_FILE_BYTES: u64 = 1 << 20;
const SECRET_PREFIX: &str = "AGE-SECRET-KEY-";

#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Recipients {
    /// Encrypt to this public key from age-keygen. Can be repeated
    #[arg(long, value_name = "KEY")]
    recipient: Vec<String>,
    /// Encrypt to the public keys in this file, one on each line
    #[arg(long, value_name = "FILE")]
    recipients_file: Vec<PathBuf>,
}

#[derive(clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Identities {
    /// Decrypt with the secret keys in this file from age-keygen. Can be repeated
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
}

/// A key with the [`label`] of its public part.
type Recipient = (String, Box<dyn age::Recipient + Send + Sync>);
type Identity = (String, Box<dyn age::Identity + Send + Sync>);

/// The keys that a command has been given.
#[derive(Default)]
pub(super) struct Keys {
    recipients: Vec<Recipient>,
    identities: Vec<Identity>,
}

/// A file that is being written, with or without encryption.
pub(super) enum Writer<W> {
    Plain(W),
    Encrypted(Box<StreamWriter<W>>),
}

/// Parses each line of a file that is neither empty nor a comment. Errors never show a line,
/// because it may be a secret.
fn read_keys<K>(
    path: &Path,
    parse: impl Fn(&str) -> std::result::Result<K, &'static str>,
) -> Result<Vec<K>> {
    let (name, mut bytes) = (path.display().to_string(), Vec::new());
    if name.to_ascii_uppercase().contains(SECRET_PREFIX) {
        return Err(Error::refused("expected the name of a file, and not a secret key"));
    }
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes));
    read.map_err(|error| Error::File(name.clone(), error))?;
    let text = String::from_utf8_lossy(&wire::text_file::normalize(&bytes)).into_owned();
    let lines = text.lines().map(str::trim).zip(1..);
    let keys = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')).map(
        |(line, number)| {
            parse(line).map_err(|why| Error::Refused(format!("{name}, line {number}: {why}")))
        },
    );
    let keys: Vec<K> = keys.collect::<Result<_>>()?;
    if keys.is_empty() { Err(Error::Refused(format!("{name} has no key"))) } else { Ok(keys) }
}

/// Names a public key in files and messages. A post-quantum key has 2,000 characters, of which this
/// keeps the first and the last.
fn label(public: &impl Display) -> String {
    const PART: usize = 32;
    match public.to_string() {
        text if text.len() <= 2 * PART => text,
        text => format!("{}...{}", &text[..PART], &text[text.len() - PART..]),
    }
}

#[expect(deprecated, reason = "age-keygen creates X25519 keys by default")]
fn parse_recipient(text: &str) -> std::result::Result<Recipient, &'static str> {
    if let Ok(key) = text.trim().parse::<age::x25519::Recipient>() {
        Ok((label(&key), Box::new(key)))
    } else if let Ok(key) = text.trim().parse::<age::pq::Recipient>() {
        Ok((label(&key), Box::new(key)))
    } else if text.to_ascii_uppercase().contains(SECRET_PREFIX) {
        Err("this is a secret key. Give the public key, which 'age-keygen -y FILE' prints")
    } else if text.trim().starts_with("age1") {
        Err("this public key is incomplete or mistyped. Copy it again from 'age-keygen -y FILE'")
    } else {
        Err("expected a public key from age-keygen, which begins with age1")
    }
}

fn parse_identity(text: &str) -> std::result::Result<Identity, &'static str> {
    if let Ok(key) = text.parse::<age::x25519::Identity>() {
        Ok((label(&key.to_public()), Box::new(key)))
    } else if let Ok(key) = text.parse::<age::pq::Identity>() {
        Ok((label(&key.to_public()), Box::new(key)))
    } else if parse_recipient(text).is_ok() {
        Err("this is a public key. Give the file that age-keygen has written")
    } else {
        Err("expected a secret key from age-keygen, without a passphrase")
    }
}

impl Recipients {
    pub(super) fn load(&self) -> Result<Keys> {
        let invalid = |why| Error::Refused(format!("--recipient: {why}"));
        let given = self.recipient.iter().map(|text| parse_recipient(text).map_err(invalid));
        let mut recipients: Vec<Recipient> = given.collect::<Result<_>>()?;
        for path in &self.recipients_file {
            recipients.extend(read_keys(path, parse_recipient)?);
        }
        recipients.sort_by(|a, b| a.0.cmp(&b.0));
        recipients.dedup_by(|a, b| a.0 == b.0);
        let keys = Keys { recipients, ..Keys::default() };
        // age refuses to mix post-quantum keys with others.
        keys.encrypt(io::sink()).map_err(|why| Error::Refused(format!("--recipient: {why}")))?;
        Ok(keys)
    }
}

impl Identities {
    pub(super) fn load(&self) -> Result<Keys> {
        let mut keys = Keys::default();
        for path in &self.identity {
            keys.identities.extend(read_keys(path, parse_identity)?);
        }
        Ok(keys)
    }
}

impl Keys {
    /// The labels of the public keys to which new files are encrypted, in ascending order.
    pub(super) fn recipients(&self) -> Vec<String> {
        self.recipients.iter().map(|(text, _)| text.clone()).collect()
    }

    /// Whether a file with these recipients is encrypted, and no identity at all has been given.
    pub(super) fn is_locked_out(&self, recipients: &[String]) -> bool {
        self.identities.is_empty() && !recipients.is_empty()
    }

    pub(super) fn encrypt<W: Write>(&self, file: W) -> io::Result<Writer<W>> {
        if self.recipients.is_empty() {
            return Ok(Writer::Plain(file));
        }
        let recipients = self.recipients.iter().map(|(_, key)| &**key as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        Ok(Writer::Encrypted(Box::new(encryptor.wrap_output(file)?)))
    }

    /// The identity for a file with these recipients. `None` if it has none.
    pub(super) fn identity_for(
        &self,
        recipients: &[String],
    ) -> io::Result<Option<&dyn age::Identity>> {
        let found = self.identities.iter().find(|(public, _)| recipients.contains(public));
        if found.is_some() || recipients.is_empty() {
            return Ok(found.map(|(_, identity)| &**identity as &dyn age::Identity));
        }
        let wanted = recipients.join(" or ");
        let text = if self.identities.is_empty() {
            format!(
                "it is encrypted. Add --identity with the secret key of {}",
                wanted.escape_debug()
            )
        } else {
            format!(
                "no --identity has its secret key. It is encrypted to {}",
                wanted.escape_debug()
            )
        };
        Err(io::Error::other(text))
    }

    /// A file without recipients is passed through.
    pub(super) fn decrypt<'r>(
        &self,
        file: impl Read + 'r,
        recipients: &[String],
    ) -> io::Result<Box<dyn Read + 'r>> {
        let Some(identity) = self.identity_for(recipients)? else { return Ok(Box::new(file)) };
        match Decryptor::new(file).and_then(|file| file.decrypt([identity].into_iter())) {
            Ok(reader) => Ok(Box::new(reader)),
            Err(DecryptError::Io(error)) => Err(error),
            Err(_) => Err(io::Error::new(io::ErrorKind::InvalidData, "its age header is invalid")),
        }
    }
}

impl<W: Write> Writer<W> {
    pub(super) fn finish(self) -> io::Result<W> {
        match self {
            Writer::Plain(file) => Ok(file),
            Writer::Encrypted(file) => file.finish(),
        }
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Writer::Plain(file) => file.write(bytes),
            Writer::Encrypted(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
