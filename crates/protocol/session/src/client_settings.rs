//! The settings of a client's connection as values, from which a proxy restores them on another
//! server. Earlier commands are not repeated: they may name a password that has been removed since.

use crate::acl::DEFAULT_USER;
use crate::connection::hello_options;
use std::collections::{BTreeMap, BTreeSet};
use wire::command::CommandId;
use wire::maintenance::Notifications;
use wire::number::parse_i64;
use wire::reply::Protocol;
use wire::request::encode;

type Word = Vec<u8>;

/// What a client has set up on its connection. The default is the state of a new connection.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ClientSettings {
    login: Login,
    /// `None` until the client has sent HELLO, which an old server does not know.
    protocol: Option<Protocol>,
    name: Word,
    db: i64,
    /// The name and the version of the client's library.
    library: [Word; 2],
    no_evict: bool,
    no_touch: bool,
    readonly: bool,
    follows_redirects: bool,
    notifications: Notifications,
    tracking: Option<TrackingOptions>,
    /// The fields of each fieldset of HIMPORT.
    fieldsets: BTreeMap<Word, Vec<Word>>,
    /// The scripts that the client has loaded.
    scripts: BTreeSet<Word>,
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
enum Login {
    /// The user of a new connection, which the client's certificate may name.
    #[default]
    Initial,
    /// The default user, after RESET.
    Reset,
    Password {
        user: Option<Word>,
        password: Word,
    },
}

/// The options of CLIENT TRACKING ON.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
struct TrackingOptions {
    /// The words besides the prefixes, in upper case.
    modes: Vec<Word>,
    prefixes: BTreeSet<Word>,
}

/// Changes.
impl ClientSettings {
    /// Applies a request that a server has accepted. Any other command changes nothing.
    pub fn apply(&mut self, id: CommandId, args: &[&[u8]]) {
        use CommandId as Id;
        match (id, args) {
            (Id::Auth, [_, password]) => self.log_in(None, password),
            (Id::Auth, [_, user, password]) => self.log_in(Some(user), password),
            (Id::Hello, [_, version, ..]) => self.apply_hello(version, args),
            (Id::Reset, _) => self.reset(),
            (Id::Select, [_, db]) => self.db = parse_i64(db).unwrap_or_default(),
            (Id::Readonly | Id::Readwrite, _) => self.readonly = id == Id::Readonly,
            (Id::ClientSetname, [_, _, name]) => self.name = name.to_vec(),
            (Id::ClientSetinfo, [_, _, field, value]) => {
                self.library[usize::from(is(field, "lib-ver"))] = value.to_vec();
            }
            (Id::ClientNoEvict, [_, _, switch]) => self.no_evict = is(switch, "on"),
            (Id::ClientNoTouch, [_, _, switch]) => self.no_touch = is(switch, "on"),
            (Id::ClientCapa, [_, _, names @ ..]) => {
                self.follows_redirects |= names.iter().any(|name| is(name, "redirect"));
            }
            (Id::Client, _) => {
                self.notifications = Notifications::parse(args).unwrap_or(self.notifications);
            }
            (Id::ClientTracking, [_, _, switch, options @ ..]) if is(switch, "on") => {
                self.tracking.get_or_insert_default().apply(options);
            }
            (Id::ClientTracking, _) => self.tracking = None,
            (Id::HimportPrepare, [_, _, name, fields @ ..]) => {
                let fields = fields.iter().map(|field| field.to_vec()).collect();
                self.fieldsets.insert(name.to_vec(), fields);
            }
            (Id::HimportDiscard, [_, _, name]) => drop(self.fieldsets.remove(*name)),
            (Id::HimportDiscardall, _) => self.fieldsets.clear(),
            (Id::ScriptLoad, [_, _, script]) => drop(self.scripts.insert(script.to_vec())),
            _ => {}
        }
    }

    fn log_in(&mut self, user: Option<&[u8]>, password: &[u8]) {
        self.login =
            Login::Password { user: user.map(<[u8]>::to_vec), password: password.to_vec() };
    }

    fn apply_hello(&mut self, version: &[u8], args: &[&[u8]]) {
        self.protocol = Some(if version == b"3" { Protocol::Resp3 } else { Protocol::Resp2 });
        for option in hello_options(args) {
            match option {
                [_, user, password] => self.log_in(Some(user), password),
                [_, name] => self.name = name.to_vec(),
                _ => {}
            }
        }
    }

    /// Does what [`Session::reset`](crate::Session::reset) does.
    fn reset(&mut self) {
        let ClientSettings { library, follows_redirects, scripts, .. } = std::mem::take(self);
        let login = Login::Reset;
        *self = ClientSettings { login, library, follows_redirects, scripts, ..Self::default() };
    }
}

impl TrackingOptions {
    /// A further CLIENT TRACKING ON replaces the modes, and adds its prefixes.
    fn apply(&mut self, mut words: &[&[u8]]) {
        self.modes.clear();
        while let Some(word) = words.split_off_first() {
            if is(word, "prefix") {
                self.prefixes.extend(words.split_off_first().map(|prefix| prefix.to_vec()));
            } else {
                self.modes.push(word.to_ascii_uppercase());
            }
        }
    }
}

/// Values.
impl ClientSettings {
    /// Whether the client uses RESP3.
    pub fn is_resp3(&self) -> bool {
        self.protocol == Some(Protocol::Resp3)
    }

    /// Whether the client has sent RESET, and has not authenticated since.
    pub fn is_reset(&self) -> bool {
        self.login == Login::Reset
    }

    /// Whether CLIENT TRACKING is on.
    pub fn is_tracking(&self) -> bool {
        self.tracking.is_some()
    }

    /// The argument of CLIENT SETINFO LIB-NAME.
    pub fn library_name(&self) -> &[u8] {
        &self.library[0]
    }

    /// The argument of CLIENT MAINT_NOTIFICATIONS.
    pub fn notifications(&self) -> Notifications {
        self.notifications
    }

    /// Whether the client's invalidations arrive on another connection, or would have to.
    pub fn redirects_invalidations(&self) -> bool {
        let is_redirect = |word: &Word| word == b"REDIRECT";
        let tracking = self.tracking.as_ref();
        tracking.is_some_and(|own| !self.is_resp3() || own.modes.iter().any(is_redirect))
    }

    /// Roughly the bytes of the values to which a client can keep adding.
    pub fn collections_len(&self) -> usize {
        let prefixes = self.tracking.iter().flat_map(|tracking| &tracking.prefixes);
        let fieldsets = self.fieldsets.keys().chain(self.fieldsets.values().flatten());
        let words = prefixes.chain(fieldsets).chain(&self.scripts);
        words.map(|word| size_of::<Word>() + word.len()).sum()
    }
}

/// Restoration.
impl ClientSettings {
    /// The requests that give these settings to a connection that has the settings `old`.
    pub fn requests_after(&self, old: &ClientSettings) -> Vec<Vec<u8>> {
        let (mut requests, mut old) = (Requests::default(), old.clone());
        if self.is_reset() && !old.is_reset() {
            requests.add(&[b"RESET"]);
            old.reset();
        }
        self.restore_identity(&old, &mut requests);
        self.restore_modes(&old, &mut requests);
        self.restore_collections(&old, &mut requests);
        requests.0
    }

    /// The user, the protocol and the name.
    fn restore_identity(&self, old: &ClientSettings, requests: &mut Requests) {
        let login = match &self.login {
            Login::Password { user, password } if self.login != old.login => {
                Some((user.as_deref(), password.as_slice()))
            }
            _ => None,
        };
        let name = (self.name != old.name).then_some(self.name.as_slice());
        if self.protocol.or(old.protocol).is_none() {
            match login {
                Some((Some(user), password)) => requests.add(&[b"AUTH", user, password]),
                Some((None, password)) => requests.add(&[b"AUTH", password]),
                None => {}
            }
            if let Some(name) = name {
                requests.add(&[b"CLIENT", b"SETNAME", name]);
            }
        } else if self.protocol != old.protocol || login.is_some() || name.is_some() {
            let mut words: Vec<&[u8]> = vec![b"HELLO", if self.is_resp3() { b"3" } else { b"2" }];
            if let Some((user, password)) = login {
                words.extend([b"AUTH", user.unwrap_or(DEFAULT_USER), password]);
            }
            if let Some(name) = name {
                words.extend([b"SETNAME", name]);
            }
            requests.add(&words);
        }
    }

    fn restore_modes(&self, old: &ClientSettings, requests: &mut Requests) {
        let switch = |is_on: bool| -> &[u8] { if is_on { b"ON" } else { b"OFF" } };
        let (db, [library, version]) = (self.db.to_string(), &self.library);
        let notifications = self.notifications.request().into_iter().map(str::as_bytes);
        let changes: [(bool, &[&[u8]]); 8] = [
            (self.db != old.db, &[b"SELECT", db.as_bytes()]),
            (*library != old.library[0], &[b"CLIENT", b"SETINFO", b"LIB-NAME", library]),
            (*version != old.library[1], &[b"CLIENT", b"SETINFO", b"LIB-VER", version]),
            (self.no_evict != old.no_evict, &[b"CLIENT", b"NO-EVICT", switch(self.no_evict)]),
            (self.no_touch != old.no_touch, &[b"CLIENT", b"NO-TOUCH", switch(self.no_touch)]),
            (self.follows_redirects != old.follows_redirects, &[b"CLIENT", b"CAPA", b"redirect"]),
            (
                self.readonly != old.readonly,
                &[if self.readonly { b"READONLY" } else { b"READWRITE" }],
            ),
            (self.notifications != old.notifications, &Vec::from_iter(notifications)),
        ];
        for (has_changed, words) in changes {
            if has_changed {
                requests.add(words);
            }
        }
    }

    fn restore_collections(&self, old: &ClientSettings, requests: &mut Requests) {
        if self.tracking != old.tracking {
            if old.is_tracking() {
                requests.add(&[b"CLIENT", b"TRACKING", b"OFF"]);
            }
            if let Some(TrackingOptions { modes, prefixes }) = &self.tracking {
                let mut words: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON"];
                words.extend(modes.iter().map(Vec::as_slice));
                words.extend(prefixes.iter().flat_map(|prefix| [b"PREFIX", prefix.as_slice()]));
                requests.add(&words);
            }
        }
        for name in old.fieldsets.keys().filter(|name| !self.fieldsets.contains_key(*name)) {
            requests.add(&[b"HIMPORT", b"DISCARD", name]);
        }
        for (name, fields) in &self.fieldsets {
            if old.fieldsets.get(name) != Some(fields) {
                let mut words: Vec<&[u8]> = vec![b"HIMPORT", b"PREPARE", name];
                words.extend(fields.iter().map(Vec::as_slice));
                requests.add(&words);
            }
        }
        for script in self.scripts.difference(&old.scripts) {
            requests.add(&[b"SCRIPT", b"LOAD", script]);
        }
    }
}

/// Encoded requests.
#[derive(Default)]
struct Requests(Vec<Vec<u8>>);

impl Requests {
    fn add(&mut self, words: &[&[u8]]) {
        encode(words, self.0.push_mut(Vec::new()));
    }
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::command::{lookup, lookup_sub};

    fn apply(settings: &mut ClientSettings, line: &str) {
        let words = Vec::from_iter(line.split(' ').map(str::as_bytes));
        let command = lookup(words[0]).expect("a command");
        let subcommand = words.get(1).and_then(|word| lookup_sub(command, word));
        settings.apply(subcommand.unwrap_or(command).id, &words);
    }

    fn lines(requests: Vec<Vec<u8>>) -> Vec<String> {
        let line = |request: Vec<u8>| {
            let text = String::from_utf8(request).expect("text");
            Vec::from_iter(text.split("\r\n").skip(2).step_by(2)).join(" ")
        };
        requests.into_iter().map(line).collect()
    }

    #[test]
    fn a_connection_gets_from_any_earlier_settings_to_the_later_ones() {
        let history = "AUTH old; CLIENT SETNAME a; SELECT 2; CLIENT SETINFO lib-ver 1; READONLY; \
            HELLO 3 AUTH app new SETNAME b; CLIENT NO-TOUCH on; CLIENT NO-EVICT on; \
            CLIENT CAPA redirect; CLIENT TRACKING on BCAST PREFIX prefix; HIMPORT PREPARE f a b; \
            CLIENT TRACKING on PREFIX b bcast NOLOOP; SCRIPT LOAD x; HIMPORT PREPARE f c; \
            CLIENT MAINT_NOTIFICATIONS on; HIMPORT DISCARD f; CLIENT TRACKING off; READWRITE; \
            CLIENT NO-TOUCH off; RESET; SELECT 1; HELLO 2; AUTH other pw; SELECT 0";
        let mut states = vec![ClientSettings::default()];
        for line in history.split("; ") {
            let mut later = states[states.len() - 1].clone();
            apply(&mut later, line);
            assert_ne!(states.last(), Some(&later), "{line}");
            for earlier in &states {
                let mut restored = earlier.clone();
                for request in lines(later.requests_after(earlier)) {
                    apply(&mut restored, &request);
                }
                assert_eq!(restored, later, "{line}");
            }
            states.push(later);
        }
    }
}
