//! Answers `REPLCONF WITNESS` from `witness-PORT.conf`.
//!
//! The file is first read when a request arrives, so a process that is nobody's witness has none.

use crate::id::WitnessId;
use crate::message::Request;
use crate::presence::Presence;
use crate::record::Record;
use crate::text_file::{Content, Submit, TextFile};
use crate::witness::{MAX_SHARDS, Witness};
use machine::{
    CloseReason, ConnId, FileError, FileId, FileOutput, Instant, Level, Now, Out, Rng, Ticket,
};

/// Whether the arguments of a command named REPLCONF are a request to a witness.
pub fn is_witness_request(args: &[&[u8]]) -> bool {
    args.get(1).is_some_and(|word| word.eq_ignore_ascii_case(b"witness"))
}

/// Which requests a client may make. Any other request gets the reply to a read, which says that
/// the request is not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// All.
    Full,
    /// Those of a failover.
    Routine,
    /// Those that change nothing.
    Read,
}

/// A witness, its file and the clients that wait for that.
#[derive(Debug)]
pub struct WitnessService {
    path: String,
    file_id: FileId,
    submit: Submit,
    /// The ID to use if there is no file.
    new_id: WitnessId,
    file: Option<TextFile>,
    witness: Option<Witness>,
    /// Requests that wait for the file to be read.
    unread: Vec<(ConnId, Access, Request, Option<Presence>)>,
    /// Encoded replies, each with the revision that must be saved first.
    unsent: Vec<(ConnId, String, u64)>,
    has_logged_error: bool,
}

impl WitnessService {
    /// The name of the file of the process that listens on `port`.
    pub fn file_name(port: u16) -> String {
        format!("witness-{port}.conf")
    }

    /// Creates the service. `random` becomes the witness ID if there is no file.
    pub fn new(path: String, file_id: FileId, submit: Submit, random: u64) -> Self {
        WitnessService {
            path,
            file_id,
            submit,
            new_id: WitnessId(random),
            file: None,
            witness: None,
            unread: Vec::new(),
            unsent: Vec::new(),
            has_logged_error: false,
        }
    }

    /// Whether the last write of the file has failed.
    pub fn cannot_save(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.error().is_some())
    }

    /// Reads or creates the file, so that [`WitnessService::id`] becomes known.
    pub fn prepare(&mut self, now: Instant, out: &mut Out) {
        let (path, id, submit) = (&self.path, self.file_id, self.submit);
        let file = self.file.get_or_insert_with(|| TextFile::open(path.clone(), id, submit, out));
        if let Some(witness) = &self.witness {
            file.save(witness.revision(), witness, now, out);
        }
    }

    /// The witness's ID, once that is in the file.
    pub fn id(&self) -> Option<WitnessId> {
        self.witness.as_ref()?.id(self.file.as_ref()?.saved())
    }

    /// Whether the file has not been read yet, or cannot be read.
    pub fn is_reading(&self) -> bool {
        self.witness.is_none()
    }

    /// See [`Witness::has_replicated_shard`].
    pub fn has_replicated_shard(&self) -> bool {
        self.witness.as_ref().is_some_and(Witness::has_replicated_shard)
    }

    /// The records of the shards that have not ended.
    pub fn live_records(&self) -> impl Iterator<Item = &Record> {
        self.witness.iter().flat_map(Witness::live_records)
    }

    /// Takes the saved record of this server, if a recovery has founded its shard.
    pub fn learn(&mut self, record: &Record, now: Instant, out: &mut Out) {
        if let Some((witness, file)) = self.witness.as_mut().zip(self.file.as_mut()) {
            witness.learn(record);
            file.save(witness.revision(), witness, now, out);
        }
    }

    /// Forgets all shards, and takes a new ID. To their servers, the witness has lost its file.
    pub fn reset(&mut self, out: &mut Out) {
        if let Some((witness, file)) = self.witness.as_mut().zip(self.file.as_mut()) {
            self.new_id = WitnessId(Rng::new(self.new_id.0).next_u64());
            witness.reset(self.new_id);
            // The time matters only during a pause.
            file.end_pause();
            file.save(witness.revision(), witness, Instant(0), out);
        }
    }

    /// Handles a command. Returns the encoded reply, or `None` if the client has to wait for
    /// [`WitnessService::file_done`].
    pub fn request(
        &mut self,
        (conn, access): (ConnId, Access),
        args: &[&[u8]],
        now: Instant,
        out: &mut Out,
    ) -> Option<String> {
        let Some((request, presence)) = Request::parse_with_presence(&args[2..]) else {
            return Some("-ERR syntax error\r\n".into());
        };
        if self.witness.is_none() {
            self.prepare(now, out);
            self.unread.push((conn, access, request, presence));
            return None;
        }
        self.run((conn, access), request, presence, now);
        self.take_replies(now, out).pop().map(|(_, reply)| reply)
    }

    /// Handles a completed file operation. Returns the replies to send.
    pub fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Now,
        out: &mut Out,
    ) -> Vec<(ConnId, String)> {
        if let Some(content) =
            self.file.as_mut().and_then(|file| file.done(ticket, result, now.mono, out))
        {
            self.load(content, now, out);
        }
        self.take_replies(now.mono, out)
    }

    /// Handles the end of any client connection.
    pub fn closed(&mut self, conn: ConnId, why: CloseReason) {
        self.unread.retain(|(waiting, ..)| *waiting != conn);
        self.unsent.retain(|(waiting, ..)| *waiting != conn);
        if let Some(witness) = &mut self.witness {
            witness.closed(conn, why == CloseReason::Remote);
        }
    }

    fn load(&mut self, content: Content, now: Now, out: &mut Out) {
        let parsed = match content {
            Ok(Some(bytes)) => Witness::parse(bytes, now.mono),
            Ok(None) => Ok(Witness::new(self.new_id)),
            Err(why) => return self.refuse_requests(&why, out),
        };
        match parsed {
            Ok(witness) => {
                self.witness = Some(witness);
                for (conn, access, request, presence) in std::mem::take(&mut self.unread) {
                    self.run((conn, access), request, presence, now.mono);
                }
            }
            Err(why) => self.rename_damaged_file(&why, now, out),
        }
    }

    /// Starting again is safe at any time: no record names the new ID until a primary enrols it.
    fn rename_damaged_file(&mut self, why: &str, now: Now, out: &mut Out) {
        let Some(file) = &mut self.file else { return };
        let (from, to) = (&self.path, format!("{}.damaged-{}", self.path, now.wall.secs()));
        if !self.has_logged_error {
            let next = "The primaries then enrol a new witness at this address";
            let text = format_args!("'{from}' is damaged: {why}. Renaming it to '{to}'. {next}");
            out.log(Level::Warning, text);
        }
        file.rename(to, out);
    }

    fn refuse_requests(&mut self, why: &str, out: &mut Out) {
        let text = format!("Cannot use '{}': {why}", self.path);
        if !std::mem::replace(&mut self.has_logged_error, true) {
            let next = "Remove the file to let the primaries enrol a new witness here";
            out.log(Level::Warning, format_args!("{text}. {next}"));
        }
        // The next request reads the file again.
        self.file = None;
        let refuse = |(conn, _, _, _)| (conn, error(&text), 0);
        self.unsent.extend(self.unread.drain(..).map(refuse));
    }

    fn run(
        &mut self,
        (conn, access): (ConnId, Access),
        request: Request,
        presence: Option<Presence>,
        now: Instant,
    ) {
        let Some(witness) = &mut self.witness else { return };
        let is_allowed = match access {
            Access::Full => true,
            Access::Routine => witness.is_routine(&request),
            Access::Read => matches!(request, Request::Find { .. } | Request::Get(_)),
        };
        let request = request.shard().filter(|_| !is_allowed).map_or(request, Request::Get);
        self.unsent.push(match witness.handle(conn, &request, now) {
            Some((mut reply, revision)) => {
                reply.is_accepted &= is_allowed;
                if let Some((shard, presence)) = request.shard().zip(presence) {
                    reply.attendance = witness.attend(conn, shard, &presence, now);
                }
                (conn, format!("+{reply}\r\n"), revision)
            }
            None => (conn, error(&format!("This witness already has {MAX_SHARDS} shards")), 0),
        });
    }

    /// Saves any change, and returns the replies that no longer wait for the file.
    fn take_replies(&mut self, now: Instant, out: &mut Out) -> Vec<(ConnId, String)> {
        let (mut saved, mut failure) = (0, None);
        if let (Some(file), Some(witness)) = (&mut self.file, &self.witness) {
            file.save(witness.revision(), witness, now, out);
            saved = file.saved();
            let why = file.error().filter(|_| !file.is_busy());
            failure = why.map(|why| error(&format!("Cannot write '{}': {why}", file.path())));
        }
        let is_over = |(.., needed): &mut (_, _, u64)| *needed <= saved || failure.is_some();
        let replies = self.unsent.extract_if(.., is_over).map(|(conn, reply, needed)| {
            (conn, failure.clone().filter(|_| needed > saved).unwrap_or(reply))
        });
        replies.collect()
    }
}

fn error(text: &str) -> String {
    format!("-ERR {}\r\n", wire::words::one_line(text))
}
