//! The [settings of the deployment](Settings) on this server: their file, and which of them
//! override the configuration.

mod changes;
mod edit;
mod logins;
mod trust_code;
mod user_handover;
mod verification;

pub(crate) use changes::Changes;
pub(crate) use edit::{Edit, LocalUser};
pub(crate) use logins::{is_own_user, proxy_credentials};
pub(crate) use trust_code::TrustCode;
pub(crate) use user_handover::UserHandover;
pub(crate) use verification::Verification;

use crate::file_owner::FileOwner;
use config::Config;
use deployment::{Entry, Key, Report, Settings, Stamp, Version};
use lossless::TextFile;
use machine::{FileError, FileOutput, Instant, Out, Ticket};
use session::acl::{Acl, DEFAULT_USER};
use std::collections::{BTreeMap, BTreeSet};

/// The directives that cannot change while loading.
pub(crate) const FIXED_WHILE_LOADING: [&str; 5] =
    ["appendonly", "dir", "lossless", "lossless-witnesses", "repl-diskless-load"];

/// The settings that a server shares with its deployment.
pub struct SharedSettings {
    settings: Settings,
    /// The configuration as this server's files have it.
    files: Box<Config>,
    /// The version of each entry that has been applied.
    applied: BTreeMap<Key, Version>,
    /// The stamp of the settings when they were last applied.
    applied_stamp: Stamp,
    needs_applying: bool,
    file: TextFile,
    /// Counts the changes of the file's content.
    revision: u64,
    /// The revision that was last submitted, and its stamp.
    written: (u64, Stamp),
    saved_stamp: Stamp,
    /// The file was damaged, so there may be settings that this server has forgotten.
    has_lost_file: bool,
}

/// A setting that has changed the configuration.
pub(crate) struct Applied {
    pub(crate) key: Key,
    /// `set`, `deleted`, or `dropped` if the files' value is back.
    pub(crate) action: &'static str,
    /// Why it has not, after all.
    pub(crate) error: Option<String>,
}

/// The value that a configuration has; `None` for a user that it lacks.
fn value_of(config: &Config, key: &Key) -> Option<Vec<u8>> {
    match key {
        Key::Directive(name) => config::find(name).map(|directive| config.value(directive)),
        Key::User(name) => config.admission.acl.rules_of(name),
    }
}

/// The same without the defaults of a deployment, which differ between hosts and releases. A new
/// default is no change of the files.
fn stated_value(config: &Config, key: &Key) -> Option<Vec<u8>> {
    match key {
        Key::Directive(name) if config.has_deployment_default(name) => {
            config::find(name).map(|directive| directive.default.into())
        }
        _ => value_of(config, key),
    }
}

/// Whether a directive has its value from the defaults of a deployment.
fn follows_default(config: &Config, key: &Key) -> bool {
    matches!(key, Key::Directive(name) if config.has_deployment_default(name))
}

/// Whether the files neither define a user, nor give a directive another value than its default.
fn is_omitted(files: &Config, key: &Key) -> bool {
    stated_value(files, key) == stated_value(&Config::default(), key)
}

/// Gives a configuration the value that the files have.
fn restore_value(config: &mut Config, files: &Config, key: &Key) -> Result<(), String> {
    match key {
        Key::Directive(name) if files.has_deployment_default(name) => {
            config.restore_deployment_default(name);
            Ok(())
        }
        _ => set_value(config, key, value_of(files, key).as_deref()),
    }
}

fn set_value(config: &mut Config, key: &Key, value: Option<&[u8]>) -> Result<(), String> {
    match key {
        Key::User(name) => config.admission.acl.replace_user(name, value),
        Key::Directive(name) => {
            let directive = config::find(name).filter(|found| found.local_reason().is_none());
            let directive = directive.ok_or("this release cannot share that directive")?;
            config.set(directive, &[value.unwrap_or_default()])
        }
    }
}

/// The names of the users that a server does not need in order to join its deployment.
fn application_users(config: &Config) -> impl Iterator<Item = &[u8]> {
    let names = config.admission.acl.users().map(|user| user.name());
    names.filter(|name| is_application_user(config, name))
}

fn is_application_user(config: &Config, name: &[u8]) -> bool {
    name != DEFAULT_USER && !is_own_user(config, name)
}

fn is_fixed_while_loading(key: &Key) -> bool {
    matches!(key, Key::Directive(name) if FIXED_WHILE_LOADING.contains(&name.as_str()))
}

/// Identifies a value without revealing it.
fn fingerprint(value: Option<&[u8]>) -> u64 {
    value.and_then(|value| u64::from_str_radix(&script::digest(value)[..16], 16).ok()).unwrap_or(0)
}

/// The passwords with which a user can authenticate, as words of its rules.
fn passwords(rules: Option<&[u8]>) -> impl Iterator<Item = &[u8]> {
    let words = rules.unwrap_or_default().split(|byte| *byte == b' ');
    let is_enabled = words.clone().any(|word| word == b"on");
    words.filter(move |word| is_enabled && (word.starts_with(b"#") || *word == b"nopass"))
}

/// The fingerprints of what a setting with this value replaces in the files: first the passwords
/// that it revokes, and then the whole value. So an edit of a user's other rules does not bring a
/// revoked password back.
fn replaced(files: &Config, key: &Key, value: Option<&[u8]>) -> Vec<u64> {
    let own = stated_value(files, key);
    let rules = own.as_deref().filter(|_| matches!(key, Key::User(_)));
    let revoked = passwords(rules).filter(|old| passwords(value).all(|kept| kept != *old));
    revoked.map(Some).chain([own.as_deref()]).map(fingerprint).collect()
}

/// Whether an entry overrides the files. It does not once they have changed its value.
fn is_in_force(files: &Config, key: &Key, entry: &Entry) -> bool {
    let replaced = replaced(files, key, entry.value.as_deref());
    stated_value(files, key) == entry.value
        || entry.replaced_here.is_some_and(|here| replaced.contains(&here))
}

/// Starting.
impl SharedSettings {
    /// The name of the file of the server with this port.
    pub fn file_name(port: u16) -> String {
        format!("settings-{port}.conf")
    }

    /// No settings, on a server whose files have this configuration.
    pub fn new(config: &Config) -> Self {
        let path = config.pinned_path(&Self::file_name(config.main_port()));
        SharedSettings {
            settings: Settings::default(),
            files: Box::new(config.clone()),
            applied: BTreeMap::new(),
            applied_stamp: Stamp::default(),
            needs_applying: false,
            file: TextFile::new(path, |op, out| FileOwner::Settings.submit(op, out)),
            revision: 0,
            written: (0, Stamp::default()),
            saved_stamp: Stamp::default(),
            has_lost_file: false,
        }
    }

    /// The same for a server whose settings file was damaged.
    pub fn after_damage(config: &Config) -> Self {
        SharedSettings { has_lost_file: true, ..SharedSettings::new(config) }
    }

    /// Applies the content of the settings file to the configuration of a starting server.
    /// Returns warnings too.
    ///
    /// # Errors
    /// Why the file is damaged. The configuration has not changed.
    pub fn load(content: &[u8], config: &mut Config) -> Result<(Self, Vec<String>), String> {
        let settings = Settings::parse(content)?;
        let saved_stamp = settings.stamp();
        let mut shared = SharedSettings { settings, saved_stamp, ..SharedSettings::new(config) };
        shared.follow_files();
        let failures =
            shared.apply(config, false).into_iter().filter_map(|applied| applied.warning());
        let entries = shared.settings.entries().iter();
        let overruled = entries.filter(|(_, entry)| entry.is_overruled);
        let why = "because this server's files have changed it";
        let overruled =
            overruled.map(|(key, _)| format!("Ignoring the deployment's setting of {key}, {why}"));
        let warnings = failures.chain(overruled).collect();
        Ok((shared, warnings))
    }
}

impl Applied {
    pub(crate) fn warning(&self) -> Option<String> {
        let why = self.error.as_ref()?;
        Some(format!("Cannot apply the deployment's setting of {}: {why}", self.key))
    }
}

/// The settings.
impl SharedSettings {
    pub(crate) fn get(&self) -> &Settings {
        &self.settings
    }

    /// Whether there is a sign that the deployment has changed a user.
    pub(crate) fn may_override_users(&self) -> bool {
        self.settings.has_users() || self.has_lost_file && self.settings.hash_seed().is_none()
    }

    /// Changes the settings. They are then due to be applied and saved.
    pub(crate) fn change<T>(&mut self, change: impl FnOnce(&mut Settings) -> T) -> T {
        let before = self.settings.stamp();
        let result = change(&mut self.settings);
        if self.settings.stamp() != before {
            (self.needs_applying, self.revision) = (true, self.revision + 1);
        }
        result
    }

    /// Takes what is later in another server's settings.
    pub(crate) fn merge(&mut self, other: Settings) {
        let is_new = self.settings.hash_seed().is_none();
        self.change(|settings| settings.merge(other));
        for (key, entry) in self.settings.entries_mut() {
            if entry.replaced_here.is_some() {
                continue;
            }
            // The files of a new server may be later than the settings, as after an upgrade. If
            // they omit the value, that is a change only if the sender's files have changed it too.
            let may_be_later = is_new && (entry.is_overruled || !is_omitted(&self.files, key));
            let own = replaced(&self.files, key, entry.value.as_deref())[0];
            entry.replaced_here = Some(if may_be_later { entry.replaced } else { own });
        }
        self.mark_overruled();
    }

    /// Notes which entries this server ignores, for the new servers that get them from it.
    fn mark_overruled(&mut self) {
        for (key, entry) in self.settings.entries_mut() {
            entry.is_overruled = !is_in_force(&self.files, key, entry);
        }
    }

    /// The entry that sets a value in this version.
    fn new_entry(&self, key: &Key, value: Option<Vec<u8>>, version: Version) -> Entry {
        let replaced = replaced(&self.files, key, value.as_deref())[0];
        Entry { value, version, replaced, replaced_here: Some(replaced), is_overruled: false }
    }

    /// Adds what the other members need to know to a report.
    pub(crate) fn describe(&self, config: &Config, report: &mut Report) {
        (report.shared.settings, report.shared.saved_settings) =
            (self.applied_stamp, self.saved_stamp);
        report.shared.overrides_users = self.settings.has_users();
        report.shared.lacks_users = application_users(&self.files).next().is_none();
        (report.shared.logins, report.shared.saved_logins) =
            (logins::of(config), logins::of(&self.files));
    }

    /// The users that the settings lack, and those that this server's files have changed or removed
    /// since their setting.
    pub(crate) fn unshared_users<'s>(
        &'s self,
        config: &'s Config,
    ) -> impl Iterator<Item = LocalUser> {
        let entries = self.settings.entries();
        let keys = application_users(config).map(|name| Key::User(name.to_vec()));
        let new = keys.filter(|key| !entries.contains_key(key)).map(|key| {
            let rules = value_of(config, &key);
            let replaced = replaced(&self.files, &key, rules.as_deref())[0];
            LocalUser { key, previous: rules, replaced }
        });
        let overruled = entries.iter().filter(|(key, entry)| {
            entry.is_overruled
                && matches!(key, Key::User(name) if is_application_user(config, name))
        });
        new.chain(overruled.map(|(key, entry)| LocalUser {
            key: key.clone(),
            previous: entry.value.clone(),
            replaced: entry.replaced,
        }))
    }

    /// Each setting, and where its value on this server comes from: `deployment`, `file`, or
    /// `local` after a command on a client port.
    pub(crate) fn list<'s>(
        &'s self,
        config: &'s Config,
    ) -> impl Iterator<Item = (&'s Key, &'s Entry, &'static str)> {
        self.settings.entries().iter().map(|(key, entry)| {
            let source = match value_of(config, key) {
                value if value == entry.value => "deployment",
                value if value == value_of(&self.files, key) => "file",
                _ => "local",
            };
            (key, entry, source)
        })
    }
}

/// The configuration.
impl SharedSettings {
    pub(crate) fn needs_applying(&self) -> bool {
        self.needs_applying
    }

    /// Applies the entries that have changed since the last call.
    pub(crate) fn apply(&mut self, config: &mut Config, is_loading: bool) -> Vec<Applied> {
        (self.needs_applying, self.applied_stamp) = (false, self.settings.stamp());
        let entries = self.settings.entries();
        let keys: BTreeSet<Key> = entries.keys().chain(self.applied.keys()).cloned().collect();
        let mut changes = Vec::new();
        for key in keys {
            let entry = entries.get(&key).filter(|entry| is_in_force(&self.files, &key, entry));
            if entry.map(|entry| &entry.version) == self.applied.get(&key) {
                continue;
            } else if is_loading && is_fixed_while_loading(&key) {
                self.needs_applying = true;
                continue;
            }
            let before = (value_of(config, &key), follows_default(config, &key));
            let (action, result) = match entry {
                Some(Entry { value, version, .. }) => {
                    self.applied.insert(key.clone(), *version);
                    let action = if value.is_some() { "set" } else { "deleted" };
                    let is_needed = before != (value.clone(), false);
                    (action, is_needed.then(|| set_value(config, &key, value.as_deref())))
                }
                None => {
                    self.applied.remove(&key);
                    let own = (value_of(&self.files, &key), follows_default(&self.files, &key));
                    ("dropped", (before != own).then(|| restore_value(config, &self.files, &key)))
                }
            };
            if let Some(result) = result {
                changes.push(Applied { key, action, error: result.err() });
            }
        }
        changes
    }

    /// What to write to the files: the configuration without the values that come from the
    /// deployment. Dropping a setting can then restore the server's own value.
    pub(crate) fn for_files(&self, mut config: Config) -> Config {
        // A server that has left its deployment does not read the settings at its next start.
        if !config.is_declared() {
            return config;
        }
        for (key, entry) in self.settings.entries() {
            if self.applied.contains_key(key) && value_of(&config, key) == entry.value {
                // The files' value was valid, unless the directive is unknown and never changed.
                let _ = restore_value(&mut config, &self.files, key);
            }
        }
        config
    }

    /// CONFIG REWRITE has written this configuration.
    pub(crate) fn on_rewritten(&mut self, mut config: Config) {
        if !config.admission.acl.file.is_empty() {
            let password = config.admission.acl.requirepass().to_vec();
            config.admission.acl.take_users(&self.files.admission.acl, password);
        }
        *self.files = config;
        self.follow_files();
    }

    /// The ACL file has these users. `is_loaded`: they have replaced those of the configuration.
    pub(crate) fn on_acl_file(&mut self, acl: &Acl, is_loaded: bool) {
        let password = self.files.admission.acl.requirepass().to_vec();
        self.files.admission.acl.take_users(acl, password);
        self.applied.retain(|key, _| !is_loaded || matches!(key, Key::Directive(_)));
        self.follow_files();
    }

    /// The users that change on this server when ACL LOAD has read these.
    pub(crate) fn changed_by_load(&self, config: &Config, loaded: &Acl) -> Vec<LocalUser> {
        let mut files = self.files.clone();
        files.admission.acl = loaded.clone();
        let users = config.admission.acl.users().chain(loaded.users());
        let keys: BTreeSet<Key> = users.map(|user| Key::User(user.name().to_vec())).collect();
        let change = |key: Key| {
            let entry = self.settings.entries().get(&key);
            let rules = match entry.filter(|entry| is_in_force(&files, &key, entry)) {
                Some(entry) => entry.value.clone(),
                None => value_of(&files, &key),
            };
            let previous = value_of(config, &key);
            let replaced = replaced(&self.files, &key, rules.as_deref())[0];
            (previous != rules).then_some(LocalUser { key, previous, replaced })
        };
        keys.into_iter().filter_map(change).collect()
    }

    /// A file that has caught up with an entry wins as soon as it changes again.
    fn follow_files(&mut self) {
        for (key, entry) in self.settings.entries_mut() {
            let value = stated_value(&self.files, key);
            let own = Some(fingerprint(value.as_deref()));
            if value == entry.value && entry.replaced_here != own {
                (entry.replaced_here, self.revision) = (own, self.revision + 1);
            }
        }
        self.mark_overruled();
        self.needs_applying = true;
    }
}

/// The file.
impl SharedSettings {
    /// Writes the file if it is out of date.
    pub(crate) fn save(&mut self, now: Instant, out: &mut Out) {
        if !self.file.is_busy() {
            self.file.save(self.revision, &self.settings, now, out);
            self.written = (self.revision, self.settings.stamp());
        }
    }

    pub(crate) fn file_done(
        &mut self,
        ticket: Ticket,
        result: &Result<FileOutput, FileError>,
        now: Instant,
        out: &mut Out,
    ) {
        self.file.done(ticket, result, now, out);
        if self.file.saved() == self.written.0 {
            self.saved_stamp = self.written.1;
        }
    }
}

#[cfg(test)]
mod tests;
