//! Blocking access to a directory or an S3 bucket, for the tools that back up and mirror.
//! A file becomes visible only once it is complete.

mod download;
mod prefetch;
mod spill;

pub use download::Download;
pub use spill::SpillBuffer;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{BackoffConfig, PutMode, RetryConfig};
use object_store::{ClientConfigKey, MultipartUpload, ObjectStore, ObjectStoreExt};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The size of an upload's parts, of which S3 allows 10,000.
const PART: usize = 16 << 20;
/// For how long a request is repeated while the store fails or throttles it.
const RETRY_TIME: Duration = Duration::from_secs(60);
/// A read without progress for this long is repeated.
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a write. It has to cover the upload of a whole part on a slow link.
const WRITE_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest pause between two of those attempts.
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// The file with which [`Storage::honours_conditional_writes`] tests the store.
const PROBE: &str = "checks/conditional-write";

/// Why a location cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// It is a URL of another kind.
    #[error("'{0}' is neither a directory nor s3://BUCKET/PREFIX")]
    Unsupported(String),
    /// The directory is missing, or the S3 settings are invalid.
    #[error("cannot open {0}: {1}")]
    Failed(String, io::Error),
}

/// A directory, or a prefix in a bucket. File names are relative to it, and may contain `/`.
pub struct Storage {
    store: Box<dyn ObjectStore>,
    /// The same bucket with the timeout for reads.
    reader: Option<Box<dyn ObjectStore>>,
    /// The same bucket with few retries. It is used until it has answered, so that a wrong endpoint
    /// is reported quickly.
    untried: Option<Box<dyn ObjectStore>>,
    has_answered: AtomicBool,
    prefix: Path,
    /// `None` for a bucket.
    root: Option<PathBuf>,
    runtime: Runtime,
}

/// The innermost cause is the useful one, such as a full disk or the store's reply.
fn failure(error: object_store::Error) -> io::Error {
    let kind = match error {
        object_store::Error::NotFound { .. } => io::ErrorKind::NotFound,
        object_store::Error::AlreadyExists { .. } => io::ErrorKind::AlreadyExists,
        _ => io::ErrorKind::Other,
    };
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let text = cause.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    let element = |name| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let reply = element("Code").zip(element("Message")).map(|(code, why)| format!("{code}: {why}"));
    io::Error::new(kind, reply.unwrap_or(text))
}

/// A bucket, with the settings of the `AWS_*` environment variables.
fn bucket(name: &str, retry: RetryConfig, timeout: Duration) -> io::Result<Box<dyn ObjectStore>> {
    let builder = AmazonS3Builder::from_env().with_bucket_name(name).with_retry(retry);
    let endpoints = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
    let endpoint = endpoints.iter().find_map(|key| builder.get_config_value(key));
    let is_plaintext = endpoint.is_some_and(|url| url.starts_with("http://"));
    let settings = [
        (ClientConfigKey::AllowHttp, is_plaintext.to_string()),
        // The default also limits a whole download, to 30 s.
        (ClientConfigKey::Timeout, "24h".into()),
        (ClientConfigKey::ReadTimeout, format!("{}s", timeout.as_secs())),
    ];
    let builder = settings.into_iter().fold(builder, |builder, (key, value)| {
        builder.with_config(AmazonS3ConfigKey::Client(key), value)
    });
    Ok(Box::new(builder.build().map_err(failure)?))
}

impl Storage {
    /// Opens a directory or `s3://BUCKET/PREFIX`. `create`: a missing directory is created.
    ///
    /// # Errors
    /// See [`OpenError`]. A bucket is not contacted yet.
    pub fn open(location: &str, create: bool) -> Result<Self, OpenError> {
        let failed = |error| OpenError::Failed(location.into(), error);
        let (mut untried, mut reader) = (None, None);
        let (store, prefix): (Box<dyn ObjectStore>, _) = match location.split_once("://") {
            Some(("s3", rest)) if !rest.is_empty() && !rest.starts_with('/') => {
                let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let few = RetryConfig { retry_timeout: RETRY_TIME, ..RetryConfig::default() };
                let backoff =
                    BackoffConfig { max_backoff: MAX_BACKOFF, ..BackoffConfig::default() };
                let many = RetryConfig { max_retries: usize::MAX, backoff, ..few };
                untried = Some(bucket(name, few, WRITE_TIMEOUT).map_err(failed)?);
                reader = Some(bucket(name, many.clone(), READ_TIMEOUT).map_err(failed)?);
                // The time counts from the first attempt, which may have hung.
                let writes = RetryConfig { retry_timeout: WRITE_TIMEOUT + RETRY_TIME, ..many };
                (bucket(name, writes, WRITE_TIMEOUT).map_err(failed)?, Path::from(prefix))
            }
            Some(_) => return Err(OpenError::Unsupported(location.into())),
            None => {
                // A backup has all the data, and no password protects it.
                let mut directory = std::fs::DirBuilder::new();
                std::os::unix::fs::DirBuilderExt::mode(directory.recursive(true), 0o700);
                create.then(|| directory.create(location)).transpose().map_err(failed)?;
                let store =
                    LocalFileSystem::new_with_prefix(location).map_err(failure).map_err(failed)?;
                (Box::new(store.with_fsync(true).with_automatic_cleanup(true)), Path::default())
            }
        };
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
        let root = (!location.contains("://")).then(|| PathBuf::from(location));
        Ok(Storage {
            store,
            reader,
            untried,
            has_answered: AtomicBool::new(false),
            prefix,
            root,
            runtime,
        })
    }

    fn store(&self) -> &dyn ObjectStore {
        self.untried.as_deref().filter(|_| !self.has_answered.load(Relaxed)).unwrap_or(&self.store)
    }

    fn reader(&self) -> &dyn ObjectStore {
        self.reader.as_deref().filter(|_| self.has_answered.load(Relaxed)).unwrap_or(self.store())
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    fn run<T>(&self, work: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        let result = self.runtime.block_on(work).map_err(failure);
        self.has_answered.fetch_or(result.is_ok(), Relaxed);
        result
    }

    /// The names of the files and subdirectories in a directory, in ascending order.
    ///
    /// # Errors
    /// The store has failed.
    pub fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        self.list_after(directory, "")
    }

    /// The same, but only the names that are greater than `after`.
    ///
    /// # Errors
    /// The store has failed.
    pub fn list_after(&self, directory: &str, after: &str) -> io::Result<Vec<String>> {
        let mut names = match &self.root {
            Some(root) => list_directory(&root.join(directory))?,
            None => self.list_objects(directory, after)?,
        };
        names.retain(|name| name.as_str() > after);
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn list_objects(&self, directory: &str, after: &str) -> io::Result<Vec<String>> {
        let prefix = self.path(directory);
        let objects = if after.is_empty() {
            self.reader().list(Some(&prefix))
        } else {
            self.reader()
                .list_with_offset(Some(&prefix), &self.path(&format!("{directory}/{after}")))
        };
        let names = objects.try_filter_map(|object| {
            let first = object.location.prefix_match(&prefix).and_then(|mut parts| parts.next());
            std::future::ready(Ok(first.map(|part| part.as_ref().to_string())))
        });
        self.run(names.try_collect())
    }

    /// Writes a small file durably.
    ///
    /// # Errors
    /// The store has failed.
    pub fn put(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.run(self.store().put(&self.path(name), bytes.into())).map(drop)
    }

    /// The same, but of several writers of one name, only one succeeds.
    ///
    /// # Errors
    /// The store has failed, or the file exists with other content.
    pub fn create(&self, name: &str, bytes: impl AsRef<[u8]> + Send + 'static) -> io::Result<()> {
        let (path, bytes) = (self.path(name), Bytes::from_owner(bytes));
        match self.run(self.store().put_opts(&path, bytes.clone().into(), PutMode::Create.into())) {
            // A request that was repeated may have succeeded the first time.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let mut found = SpillBuffer::default();
                io::copy(&mut self.read(name)?, &mut found)?;
                (*found == *bytes).then_some(()).ok_or(error)
            }
            result => result.map(drop),
        }
    }

    /// Whether [`Storage::create`] can rely on the store. Some ignore `If-None-Match`.
    ///
    /// # Errors
    /// The store has failed.
    pub fn honours_conditional_writes(&self) -> io::Result<bool> {
        if self.root.is_some() {
            return Ok(true);
        }
        for content in ["first", "second"] {
            match self.create(PROBE, content) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(true),
                result => result?,
            }
        }
        Ok(false)
    }

    /// Opens a file.
    ///
    /// # Errors
    /// It is missing, or the store has failed.
    pub fn read(&self, name: &str) -> io::Result<Download<'_>> {
        Download::open(self, self.path(name))
    }

    /// Begins a file, which is discarded unless [`Upload::finish`] is called.
    ///
    /// # Errors
    /// The store has failed.
    pub fn write(&self, name: &str) -> io::Result<Upload<'_>> {
        let upload = self.run(self.store().put_multipart(&self.path(name)))?;
        Ok(Upload { storage: self, upload, part: Vec::new(), is_finished: false })
    }

    /// Deletes those of these files that exist.
    ///
    /// # Errors
    /// The store has failed.
    pub fn delete(&self, names: &[String]) -> io::Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = self.store().delete_stream(futures_util::stream::iter(paths).boxed());
        self.run(async {
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })
    }
}

/// The listing of `object_store` omits a file whose metadata it cannot read, and fails at a name
/// with a control character.
fn list_directory(path: &std::path::Path) -> io::Result<Vec<String>> {
    let entries = match std::fs::read_dir(path) {
        // A directory exists only while it has files.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// A file that is being written.
pub struct Upload<'s> {
    storage: &'s Storage,
    upload: Box<dyn MultipartUpload>,
    part: Vec<u8>,
    is_finished: bool,
}

impl Upload<'_> {
    fn send_part(&mut self) -> io::Result<()> {
        let part = std::mem::take(&mut self.part);
        self.storage.run(async { self.upload.put_part(part.into()).await })
    }

    /// Makes the file durable and visible.
    ///
    /// # Errors
    /// The store has failed.
    pub fn finish(mut self) -> io::Result<()> {
        self.send_part()?;
        self.storage.run(self.upload.complete())?;
        self.is_finished = true;
        Ok(())
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART {
            self.send_part()?;
        }
        let taken = bytes.len().min(PART - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            // The error that has ended the upload is the one to report.
            let _ = self.storage.run(self.upload.abort());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn a_name_is_created_once_and_only_named_files_are_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap(), false).unwrap();
        for name in ["d/1", "d/2", "d/3", "d/3", "e/1/2"] {
            storage.create(name, b"first".to_vec()).unwrap();
        }
        let refused = storage.create("d/3", b"second".to_vec()).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(storage.list_after("d", "1").unwrap(), ["2", "3"]);
        storage.delete(&["d/0".into(), "d/1".into()]).unwrap();
        assert_eq!(
            [storage.list("d").unwrap(), storage.list("e").unwrap()].concat(),
            ["2", "3", "1"]
        );
    }

    #[test]
    fn only_a_finished_file_is_visible() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap(), false).unwrap();
        let content: Vec<u8> = (0..PART + 9).map(|index| (index % 251) as u8).collect();
        storage.write("d/dropped").unwrap().write_all(&content).unwrap();
        let mut upload = storage.write("d/kept").unwrap();
        upload.write_all(&content).unwrap();
        assert!(storage.read("d/kept").is_err());
        upload.finish().unwrap();
        assert_eq!(storage.list("d").unwrap(), ["kept"]);
        let mut read = Vec::new();
        storage.read("d/kept").unwrap().read_to_end(&mut read).unwrap();
        assert!(read == content);
        assert_eq!(
            storage.read("d/dropped").err().map(|error| error.kind()),
            Some(io::ErrorKind::NotFound)
        );
    }
}
