//! An S3 store on loopback that keeps its objects in a directory, and can be slow, down or
//! careless. It ignores signatures, and has one bucket.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

/// The location of the directory's files, for `holdfast backup`.
pub const LOCATION: &str = "s3://bucket";
/// The most objects in one page of a listing, as in S3.
const PAGE: usize = 1000;

/// It gets the store, and the name of the request's object.
pub type Hook = Box<dyn Fn(&Bucket, &str) + Send + Sync>;

/// The store. It serves until the process ends.
#[derive(Default)]
pub struct Bucket {
    root: PathBuf,
    port: u16,
    /// Runs before each request, and may delay it.
    pub hook: OnceLock<Hook>,
    /// It closes the connection of each request, without a reply.
    pub is_down: AtomicBool,
    /// It carries out this many further PUT requests without a reply.
    pub unanswered_puts: AtomicU64,
    /// It answers this many further requests with 503.
    pub throttled: AtomicU64,
    /// It ignores `If-None-Match`.
    pub overwrites: AtomicBool,
    /// The names of all objects as of the first page of the last listing.
    names: Mutex<Vec<String>>,
}

struct Request {
    method: String,
    key: String,
    query: Vec<(String, String)>,
    is_conditional: bool,
    body: Vec<u8>,
}

impl Request {
    fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let lines = stream.by_ref().lines().map_while(Result::ok);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let mut words = head.first().ok_or(io::ErrorKind::UnexpectedEof)?.split(' ');
        let (method, url) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let url = url.replace("%2F", "/");
        let (path, query) = url.split_once('?').unwrap_or((&url, ""));
        let pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body =
            vec![0; header("content-length: ").map_or(0, |len| len.parse().unwrap_or(0))];
        stream.read_exact(&mut body)?;
        Ok(Request {
            method: method.into(),
            key: path.trim_start_matches("/bucket").trim_start_matches('/').into(),
            query: pairs.map(|(name, value)| (name.into(), value.into())).collect(),
            is_conditional: header("if-none-match: ").is_some(),
            body,
        })
    }

    fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }
}

fn take_one(count: &AtomicU64) -> bool {
    count.try_update(Relaxed, Relaxed, |count| count.checked_sub(1)).is_ok()
}

fn add_names(root: &Path, dir: &Path, names: &mut Vec<String>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.path() {
            path if entry.file_type().is_ok_and(|found| found.is_dir()) => {
                add_names(root, &path, names)
            }
            path => names.extend(path.strip_prefix(root).map(|found| found.display().to_string())),
        }
    }
}

impl Bucket {
    /// Serves the files below `root`.
    pub fn start(root: PathBuf) -> io::Result<Arc<Self>> {
        let listener = TcpListener::bind(("127.0.0.1", crate::ports::reserve()))?;
        let port = listener.local_addr()?.port();
        let bucket = Arc::new(Bucket { root, port, ..Bucket::default() });
        let shared = Arc::clone(&bucket);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let bucket = Arc::clone(&shared);
                std::thread::spawn(move || bucket.serve(&stream));
            }
        });
        Ok(bucket)
    }

    /// Gives a command the environment variables with which it finds this store.
    pub fn configure(&self, command: &mut Command) {
        command.env_clear().env("AWS_ENDPOINT_URL_S3", format!("http://127.0.0.1:{}", self.port));
        command.env("AWS_ACCESS_KEY_ID", "key").env("AWS_SECRET_ACCESS_KEY", "secret");
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut input = BufReader::new(stream);
        loop {
            let request = Request::read(&mut input)?;
            if let Some(hook) = self.hook.get() {
                hook(self, &request.key);
            }
            if self.is_down.load(Relaxed) {
                return Ok(());
            }
            let (status, body) =
                if take_one(&self.throttled) { (503, Vec::new()) } else { self.answer(&request)? };
            if request.method == "PUT" && take_one(&self.unanswered_puts) {
                return Ok(());
            }
            let head = format!(
                "HTTP/1.1 {status} -\r\ncontent-length: {}\r\netag: \"1\"\r\n\
                 last-modified: Fri, 01 Jan 2027 00:00:00 GMT\r\n\r\n",
                body.len()
            );
            stream.write_all(&[head.as_bytes(), &body].concat())?;
        }
    }

    fn answer(&self, request: &Request) -> io::Result<(u16, Vec<u8>)> {
        let path = self.root.join(&request.key);
        let is_guarded = request.is_conditional && !self.overwrites.load(Relaxed);
        let text = match request.method.as_str() {
            "GET" if request.key.is_empty() => &self.list(request),
            "GET" => return Ok(fs::read(path).map_or((404, Vec::new()), |bytes| (200, bytes))),
            "PUT" if is_guarded && path.exists() => return Ok((412, Vec::new())),
            // The only part of a multipart upload is stored in the same way.
            "PUT" if request.parameter("partNumber").is_none_or(|number| number == "1") => {
                fs::create_dir_all(path.parent().unwrap_or(&self.root))?;
                let partial = self.root.join(format!("{}.partial", request.key));
                fs::write(&partial, &request.body).and_then(|()| fs::rename(partial, path))?;
                ""
            }
            "POST" if request.parameter("uploads").is_some() => "<R><UploadId>1</UploadId></R>",
            "POST" if request.parameter("uploadId").is_some() => "<R><ETag>1</ETag></R>",
            _ => return Ok((400, Vec::new())),
        };
        Ok((200, text.into()))
    }

    fn list(&self, request: &Request) -> String {
        let mut names = self.names.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let token = request.parameter("continuation-token");
        if token.is_none() {
            names.clear();
            add_names(&self.root, &self.root, &mut names);
            names.sort();
        }
        let after = token.or(request.parameter("start-after")).unwrap_or_default();
        let prefix = request.parameter("prefix").unwrap_or_default();
        let found = names.iter().filter(|name| name.starts_with(prefix) && name.as_str() > after);
        let page = Vec::from_iter(found.take(PAGE));
        let mut text = String::from_iter(page.iter().map(|name| {
            format!(
                "<Contents><Key>{name}</Key><Size>1</Size>\
                 <LastModified>2027-01-01T00:00:00Z</LastModified></Contents>"
            )
        }));
        if let Some(last) = page.get(PAGE - 1) {
            text += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
        }
        format!("<ListBucketResult>{text}</ListBucketResult>")
    }
}
