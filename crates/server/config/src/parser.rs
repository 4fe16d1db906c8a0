//! The parser of configuration files and command-line flags.

use super::secrets::redacted_line;
use super::users::{UserLine, declare_users};
use super::{Config, ConfigError, Directive, UNKNOWN, find, hint};
use wire::words;

/// The maximum nesting of `include`.
const DEPTH: usize = 16;

/// Obsolete directives, which are accepted with one argument and ignored.
const OBSOLETE: [&str; 4] = [
    "events-per-io-thread",
    "list-max-ziplist-entries",
    "list-max-ziplist-value",
    "lua-replicate-commands",
];

/// Returns the contents of the files that match an `include` pattern.
type Open<'o> = &'o mut dyn FnMut(&[u8]) -> Result<Vec<Vec<u8>>, String>;

/// The parser's state.
#[derive(Default)]
struct Reader {
    config: Config,
    /// The save points so far; `None` before the first `save`. Each `save` line adds to the list.
    save: Option<Vec<Vec<u8>>>,
    /// Unsupported values with their errors. A later line may still reset them to the default.
    refused: Vec<(&'static str, String)>,
    /// The `sentinel` lines; `None` outside Sentinel mode.
    sentinel: Option<Vec<SentinelLine>>,
    /// The `user` lines. They apply last, after `requirepass` and `acl-pubsub-default`.
    users: Vec<UserLine>,
    /// The number of files read so far.
    files: usize,
    depth: usize,
}

/// A `sentinel` line, which the Sentinel crate parses.
pub struct SentinelLine {
    number: usize,
    text: Vec<u8>,
    /// The arguments after `sentinel`.
    pub words: Vec<Vec<u8>>,
}

impl SentinelLine {
    /// Formats Redis's fatal error for this line.
    pub fn refused(&self, why: &str) -> String {
        Line { number: self.number, text: &self.text }.refused(why, None)
    }
}

/// Parses a configuration. `open` resolves `include` lines.
///
/// # Errors
/// Redis's fatal error for the rejected line, with a suggested correction if there is one.
pub fn read(text: &[u8], open: Open<'_>) -> Result<Config, String> {
    let mut reader = Reader::default();
    reader.text(text, open)?;
    reader.finish()
}

/// The same, but without `protected-mode`, private addresses may connect without a password.
///
/// # Errors
/// As [`read`].
pub fn read_unprotected(text: &[u8], open: Open<'_>) -> Result<Config, String> {
    let mut reader = Reader::default();
    reader.config.admission.protected_mode = false;
    reader.config.admission.private_only = true;
    reader.config.process.source.is_unprotected = true;
    reader.text(text, open)?;
    reader.finish()
}

/// Parses a Sentinel's configuration, and also returns its `sentinel` lines.
///
/// # Errors
/// As [`read`].
pub fn read_sentinel(text: &[u8], open: Open<'_>) -> Result<(Config, Vec<SentinelLine>), String> {
    let mut reader = Reader { sentinel: Some(Vec::new()), ..Reader::default() };
    reader.config.port = 26379;
    // Other Sentinels come from other hosts.
    reader.config.admission.protected_mode = false;
    reader.config.admission.private_only = true;
    reader.config.process.system.sentinel = true;
    reader.text(text, open)?;
    let lines = reader.sentinel.take().unwrap_or_default();
    Ok((reader.finish()?, lines))
}

/// Converts the flags of redis-server to configuration lines. The caller handles `-` (standard
/// input).
pub fn lines_of_arguments<A: AsRef<[u8]>>(args: &[A]) -> Vec<u8> {
    let mut text = Vec::new();
    // The word after a name is its value, whatever it begins with.
    let mut value_next = false;
    for (index, arg) in args.iter().enumerate() {
        let next = args.get(index + 1);
        match arg.as_ref().strip_prefix(b"--") {
            Some(name) if !value_next => {
                if !text.is_empty() {
                    text.push(b'\n');
                }
                text.extend_from_slice(name);
                text.push(b' ');
                let alone = name.split(u8::is_ascii_whitespace).filter(|w| !w.is_empty()).count();
                let another = next.is_none_or(|next| next.as_ref().starts_with(b"--"));
                value_next = alone == 1;
                if value_next && another && name.trim_ascii().eq_ignore_ascii_case(b"save") {
                    text.extend(b"\"\"");
                    value_next = false;
                }
            }
            _ => {
                words::quote(arg.as_ref(), &mut text);
                text.push(b' ');
                value_next = false;
            }
        }
    }
    text
}

impl Reader {
    fn text(&mut self, text: &[u8], open: Open<'_>) -> Result<(), String> {
        self.files += 1;
        let file = self.files;
        for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
            let line = Line { number: index + 1, text: line.trim_ascii() };
            if line.text.is_empty() || line.text.starts_with(b"#") {
                continue;
            }
            let words = words::split(line.text)
                .map_err(|_| line.refused("Unbalanced quotes in configuration line", None))?;
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let Some((name, values)) = words.split_first() else { continue };
            let name = String::from_utf8_lossy(name).to_ascii_lowercase();
            match (name.as_str(), values) {
                ("include", [pattern]) => self.include(pattern, open)?,
                ("rename-command", [old, new]) => {
                    let renamed = self.config.admission.renames.add(old, new);
                    renamed.map_err(|why| line.refused(&why, None))?;
                }
                ("sentinel", [_, ..]) if self.sentinel.is_some() => {
                    let words = values.iter().map(|word| word.to_vec()).collect();
                    let foreign =
                        SentinelLine { number: line.number, text: line.text.into(), words };
                    self.sentinel.get_or_insert_default().push(foreign);
                }
                (name, [_]) if OBSOLETE.contains(&name) => {}
                ("loadmodule", [path, ..]) if let Some(name) = bundled_module(path) => {
                    let is_built_in = matches!(name, "rejson.so" | "redisearch.so");
                    self.config.skipped_modules.extend((!is_built_in).then_some(name));
                }
                (name, _) if is_module_setting(name) => {}
                ("user", [user, rules @ ..]) => {
                    let error_prefix = line.refused("", None);
                    self.users.push(UserLine::new(user, rules, file, error_prefix));
                }
                _ => match (find(&name), unsupported(&name)) {
                    (Some(directive), _) => self
                        .set(directive, values, &line)
                        .map_err(|why| line.refused(&why, hint::hint(&name, values)))?,
                    (None, Some(why)) => return Err(line.refused(why, None)),
                    (None, None) => {
                        return Err(line.refused(UNKNOWN, hint::hint(&name, values)));
                    }
                },
            }
        }
        Ok(())
    }

    fn include(&mut self, pattern: &[u8], open: Open<'_>) -> Result<(), String> {
        if self.depth == DEPTH {
            let pattern = String::from_utf8_lossy(pattern);
            return Err(format!("Fatal error, '{pattern}' is included {DEPTH} files deep"));
        }
        self.depth += 1;
        for text in open(&resolve_path(&self.config.process.dir, pattern))? {
            self.text(&text, open)?;
        }
        self.depth -= 1;
        Ok(())
    }

    fn set(
        &mut self,
        directive: &'static Directive,
        words: &[&[u8]],
        line: &Line<'_>,
    ) -> Result<(), ConfigError> {
        let mut value = directive.kind.normalize(&self.config.value(directive), words)?;
        self.refused.retain(|(name, _)| *name != directive.name);
        if let Some(why) = directive.rejection(&value) {
            self.refused.push((directive.name, line.refused(why, None)));
            return Ok(());
        }
        match directive.name {
            "save" if value.is_empty() => self.save = Some(Vec::new()),
            "save" => self.save.get_or_insert_default().push(value),
            "dir" => {
                // Redis changes the directory immediately, so later paths are relative to it.
                value = resolve_path(&self.config.process.dir, &value);
                self.config.put(directive, value);
            }
            _ => self.config.put(directive, value),
        }
        Ok(())
    }

    /// Runs the checks that involve several directives.
    fn finish(mut self) -> Result<Config, String> {
        if let Some((_, refused)) = self.refused.into_iter().next() {
            return Err(refused);
        }
        declare_users(&self.users, &mut self.config.admission.acl)?;
        if let Some(points) = self.save {
            self.config.save = String::from_utf8_lossy(&points.join(&b' ')).into_owned();
        }
        self.config.apply_deployment_defaults();
        if self.config.cluster.enabled && !self.config.replicaof.is_empty() {
            return Err(format!(
                "{}replicaof directive not allowed in cluster mode\n\
                 leave 'replicaof {}' out: CLUSTER REPLICATE makes this node a replica",
                head(),
                self.config.replicaof
            ));
        }
        Ok(self.config)
    }
}

/// Resolves a path relative to a directory.
fn resolve_path(dir: &[u8], path: &[u8]) -> Vec<u8> {
    match dir {
        b"." => path.into(),
        _ if path.starts_with(b"/") => path.into(),
        dir => [dir, path].join(&b'/'),
    }
}

/// The modules that Redis 8 comes with are often loaded and not used.
fn bundled_module(path: &[u8]) -> Option<&'static str> {
    let file = path.rsplit(|byte| *byte == b'/').next()?;
    let all = ["redisbloom.so", "redisearch.so", "redistimeseries.so", "rejson.so"];
    all.into_iter().find(|name| name.as_bytes() == file)
}

/// A setting of those modules, or of a feature of Redis 8.10 that clients do not see.
fn is_module_setting(name: &str) -> bool {
    let prefixes = ["bf-", "cf-", "search-", "ts-", "hash-rdb-load-"];
    let is_template = name.starts_with("hash-") && name.contains("template");
    is_template || prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The error for a Redis directive that is not in the table.
fn unsupported(name: &str) -> Option<&'static str> {
    match name {
        "sentinel" => Some(
            "sentinel directive while not in sentinel mode: start this file with redis-sentinel, \
             or with 'holdfast sentinel'",
        ),
        "loadmodule" => Some("modules cannot be loaded: remove this line"),
        name if name.contains('.') => {
            Some("this directive belongs to a module, and modules cannot be loaded: remove it")
        }
        _ => None,
    }
}

/// A line of a file or of flags.
struct Line<'t> {
    number: usize,
    text: &'t [u8],
}

impl Line<'_> {
    /// Formats Redis's fatal error for this line.
    fn refused(&self, why: &str, hint: Option<String>) -> String {
        let (number, text) = (self.number, redacted_line(self.text, hint.as_deref()));
        let hint = match hint.map(|hint| redacted_line(hint.as_bytes(), None)) {
            // The correction has only removed a comment, which is redacted with the password.
            Some(hint) if hint == text => "\nmove the comment to a line of its own".into(),
            Some(hint) => format!("\ndid you mean '{hint}'?"),
            None => String::new(),
        };
        format!(
            "{}Reading the configuration file, at line {number}\n>>> '{text}'\n{why}{hint}",
            head()
        )
    }
}

fn head() -> String {
    format!("\n*** FATAL CONFIG FILE ERROR (Redis {}) ***\n", wire::REDIS_VERSION)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(words: &[&str]) -> String {
        String::from_utf8(lines_of_arguments(words)).unwrap()
    }

    #[test]
    fn arguments_become_lines() {
        assert_eq!(
            arguments(&["--port", "1", "--bind", "a", "b"]),
            "port \"1\" \nbind \"a\" \"b\" "
        );
        assert_eq!(arguments(&["--save", "--port", "1"]), "save \"\"\nport \"1\" ");
        assert_eq!(arguments(&["--save"]), "save \"\"");
        assert_eq!(arguments(&["--requirepass", "--x"]), "requirepass \"--x\" ");
        assert_eq!(arguments(&["-slaveof", "a"]), "\"-slaveof\" \"a\" ");
    }

    #[test]
    fn files_include_others_and_repeat_directives() {
        let text = "save 9 1\nINCLUDE other\nsave 8 2\n\
                    client-output-buffer-limit pubsub 1mb 2 3\nslave-priority 7\n";
        let mut open = |name: &[u8]| match name {
            b"other" => Ok(vec![b"save 7 3\nport 1".to_vec()]),
            _ => Err(String::from("none")),
        };
        let config = read(text.as_bytes(), &mut open).unwrap();
        assert_eq!((config.save.as_str(), config.port), ("9 1 7 3 8 2", 1));
        assert_eq!(config.clients.output.pubsub.hard, 1 << 20);
        assert_eq!(config.clients.output.replica.hard, 256 << 20);
        assert_eq!(config.value(find("replica-priority").unwrap()), b"7");
        let mut round = |_: &[u8]| Ok(vec![b"include x".to_vec()]);
        assert!(read(b"include x", &mut round).is_err());
    }

    fn settings(text: &[u8]) -> Result<Config, String> {
        read(text, &mut |_| Ok(Vec::new()))
    }

    #[test]
    fn the_last_value_counts_also_where_only_one_is_taken() {
        assert!(settings(b"rdma-port 1\nport 1\nrdma-port 0").is_ok());
        let why = settings(b"port 1\nrdma-port 1\nport 2").unwrap_err();
        assert!(why.contains("at line 2\n>>> 'rdma-port 1'\nRDMA is not implemented"), "{why}");
    }

    #[test]
    fn directives_of_redis_8_10_load_unless_they_enable_a_missing_feature() {
        let defaults = b"backupdirname backupdir\nbackup-sealed-ttl 0\npreload-file ''\n\
                         tls-expected-peer-name ''\nhash-min-template-entries 0";
        assert_eq!(settings(defaults).err(), None);
        for (line, reason) in [
            ("preload-file rdb:/tmp/dump.rdb", "put the files into 'dir'"),
            ("tls-expected-peer-name ' '", "contains no usable name"),
        ] {
            assert!(settings(line.as_bytes()).unwrap_err().contains(reason), "{line}");
        }
    }

    #[test]
    fn names_that_redis_ignores_are_ignored() {
        for name in OBSOLETE {
            assert!(settings(format!("{name} 5").as_bytes()).is_ok(), "{name}");
            assert!(settings(name.as_bytes()).is_err(), "{name}");
        }
    }

    #[test]
    fn user_lines_apply_after_the_other_directives() {
        let text = b"user default on >a\nuser u on\nrequirepass b\nacl-pubsub-default allchannels";
        let acl = settings(text).unwrap().admission.acl;
        assert!(
            acl.authenticate(b"default", b"a").is_some() && acl.requirepass_warning().is_some()
        );
        assert!(acl.dump().ends_with(b"user u on sanitize-payload &* -@all\n"));
    }

    #[test]
    fn errors_show_no_password() {
        for (text, why) in [
            ("user a on >my secret", "Error in user declaration: Syntax error"),
            ("user a >secret +gett", "Error in user declaration '+gett': Unknown command"),
            ("user a\nuser a >secret", "Duplicate user found"),
            ("user a >secret db=-1", "out of range"),
            ("user a >secret\naclfile users.acl", "either an ACL file or"),
            ("usr a >secret", "Bad directive"),
            ("requirepass my secret", "wrong number of arguments"),
            ("requirepass secret # Comment", "wrong number of arguments\nmove the comment"),
            ("requirepass=secret", "Bad directive"),
            ("requirepas secret", "did you mean 'requirepass'"),
            ("masteraut secret", "did you mean 'masterauth'"),
            ("masterauth \"secret", "Unbalanced quotes"),
            ("sentinel auth-pass m secret", "not in sentinel mode"),
        ] {
            let error = settings(text.as_bytes()).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn sentinel_directives_are_left_to_the_sentinel() {
        let text = b"port 1\n# x\nSentinel  Monitor a b 1 2";
        let (config, lines) = read_sentinel(text, &mut |_| Ok(Vec::new())).unwrap();
        assert_eq!((config.port, config.admission.protected_mode), (1, false));
        assert_eq!(lines[0].words, [&b"Monitor"[..], b"a", b"b", b"1", b"2"]);
        let why = lines[0].refused("No.");
        assert!(why.ends_with("at line 3\n>>> 'Sentinel  Monitor a b 1 2'\nNo."), "{why}");
    }

    #[test]
    fn a_cluster_node_does_not_take_replicaof_from_its_file() {
        let why = settings(b"replicaof a 1\ncluster-enabled yes").unwrap_err();
        assert!(why.contains("replicaof directive not allowed in cluster mode"), "{why}");
        assert!(settings(b"replicaof a 1\ncluster-enabled yes\nreplicaof no one").is_ok());
    }

    #[test]
    fn bytes_stay_what_they_are() {
        let config = settings(b"requirepass K\xe4se\nmasterauth \"\\xff\"\ndir /caf\xe9").unwrap();
        assert_eq!(
            (config.admission.acl.requirepass(), &config.primary_login.password[..]),
            (&b"K\xe4se"[..], &b"\xff"[..])
        );
        assert_eq!(config.process.dir, b"/caf\xe9");
        let why = settings(b"dbfilename caf\xe9").unwrap_err();
        assert!(why.ends_with("argument must be text in UTF-8"), "{why}");
    }

    #[test]
    fn paths_after_dir_are_relative_to_it() {
        let mut asked = Vec::new();
        let mut open = |name: &[u8]| {
            asked.push(String::from_utf8_lossy(name).into_owned());
            Ok(Vec::new())
        };
        let text = b"include a\ndir ./b\ninclude c\ndir d\ninclude /e\ninclude f";
        let config = read(text, &mut open).unwrap();
        assert_eq!(config.process.dir, b"./b/d");
        assert_eq!(asked, ["a", "./b/c", "/e", "./b/d/f"]);
    }

    #[test]
    fn errors_for_unimplemented_directives_say_what_to_do() {
        for (line, what) in [
            ("loadmodule /x.so", "remove this line"),
            ("sentinel monitor a 127.0.0.1 1 2", "redis-sentinel"),
            ("search.threads 1", "modules"),
        ] {
            let why = settings(line.as_bytes()).unwrap_err();
            assert!(why.contains(&format!(">>> '{line}'\n")) && why.contains(what), "{why}");
        }
    }

    #[test]
    fn many_lines_are_read_in_no_time() {
        // Joining all points at each line took minutes for so many.
        let text = "save 900 1\n".repeat(200_000);
        assert_eq!(settings(text.as_bytes()).unwrap().save.len(), 200_000 * 6 - 1);
    }
}
