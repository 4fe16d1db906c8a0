//! Which value wins when the files and the settings differ.

use super::*;

/// Format 1, as the commit "deployment: Share settings and users among the servers" writes it,
/// over the files of [`files`].
const FIXTURE: &str = include_str!("fixture.conf");

fn files(maxmemory: &str) -> Config {
    let mut config = Config::default();
    config.apply("maxmemory", &[maxmemory]).unwrap();
    config.admission.acl.set_user(b"old", &[b"on", b">revoked"]).unwrap();
    config
}

fn start(text: &str, maxmemory: &str) -> (SharedSettings, Config) {
    let mut config = files(maxmemory);
    (SharedSettings::load(text.as_bytes(), &mut config).unwrap().0, config)
}

#[test]
fn the_file_of_the_first_format_overrides_the_configuration() {
    let untidy = FIXTURE.replace('\n', " \r\n\r\n").replace(" =", " \t=");
    for text in [FIXTURE, &untidy] {
        let (shared, config) = start(text, "1000");
        let acl = &config.admission.acl;
        assert_eq!((config.memory.limit, config.save.as_str()), (2000, ""));
        assert!(acl.user(b"old").is_none() && acl.authenticate(b"app", b"secret").is_some());
        assert!(shared.get().hash_seed().is_some());
    }
    let damaged = FIXTURE.replace("=2000", "=2001");
    assert!(SharedSettings::load(damaged.as_bytes(), &mut files("1000")).is_err());
}

#[test]
fn a_file_wins_once_it_has_changed_the_value() {
    let (shared, config) = start(FIXTURE, "3000");
    assert_eq!(config.memory.limit, 3000);
    assert_eq!(shared.list(&config).filter(|(.., source)| *source == "file").count(), 1);
    // The file has followed the setting, and then returns to its first value.
    let saved = start(FIXTURE, "2000").0.get().to_string();
    assert_eq!(start(&saved, "1000").1.memory.limit, 1000);
}

#[test]
fn only_a_new_password_in_the_file_brings_a_deleted_user_back() {
    let edits: [(&[&[u8]], bool); 3] =
        [(&[b"+get"], false), (&[b">second"], false), (&[b"resetpass", b">second"], true)];
    for (rules, is_back) in edits {
        let mut config = files("1000");
        config.admission.acl.set_user(b"old", rules).unwrap();
        SharedSettings::load(FIXTURE.as_bytes(), &mut config).unwrap();
        assert_eq!(config.admission.acl.user(b"old").is_some(), is_back);
    }
}

#[test]
fn a_member_takes_a_change_whatever_its_file_has_and_a_new_server_compares_first() {
    for (is_member, maxmemory, expected) in
        [(true, "3000", 2000), (false, "1000", 2000), (false, "3000", 3000)]
    {
        let mut config = files(maxmemory);
        let mut shared = SharedSettings::new(&config);
        if is_member {
            shared.change(|settings| settings.begin("seed".into(), 1));
        }
        shared.merge(Settings::parse(FIXTURE.as_bytes()).unwrap());
        shared.apply(&mut config, false);
        assert_eq!(config.memory.limit, expected);
        assert_eq!(start(&shared.get().to_string(), maxmemory).1.memory.limit, expected);
    }
}

#[test]
fn a_rewrite_keeps_the_values_of_the_files_until_the_server_leaves_its_deployment() {
    let (shared, mut config) = start(FIXTURE, "1000");
    let after_leaving = shared.for_files(config.clone());
    assert_eq!(after_leaving.memory.limit, 2000);
    assert!(after_leaving.admission.acl.user(b"old").is_none());
    config.apply("deployment-name", &["shop"]).unwrap();
    let written = shared.for_files(config);
    assert_eq!(written.memory.limit, 1000);
    assert!(written.admission.acl.user(b"app").is_none());
}

#[test]
fn a_peer_cannot_set_a_local_directive() {
    let text = "hash-seed =\ndirective =dir 1-1 0 0 =/tmp\nversion 1-1 1-1\n";
    let mut config = Config::default();
    let mut shared = SharedSettings::new(&config);
    shared.change(|settings| settings.begin("seed".into(), 1));
    shared.merge(Settings::parse(text.as_bytes()).unwrap());
    assert!(shared.apply(&mut config, false)[0].error.is_some());
    assert_eq!(config.process.dir, b".");
}

/// The configuration of a new server with these files, after it has got these settings.
fn join(mut config: Config, settings: &str) -> Config {
    let mut shared = SharedSettings::new(&config);
    shared.merge(Settings::parse(settings.as_bytes()).unwrap());
    shared.apply(&mut config, false);
    config
}

#[test]
fn a_new_server_gets_what_its_files_omit_unless_the_senders_files_have_removed_it() {
    let mut with_user = Config::default();
    with_user.admission.acl.set_user(b"app", &[b"on", b">first"]).unwrap();
    let mut changed = with_user.clone();
    changed.admission.acl.set_user(b"app", &[b"resetpass", b">second"]).unwrap();
    let (mut shared, key) = (SharedSettings::new(&with_user), Key::User(b"app".into()));
    let entry = shared.new_entry(&key, value_of(&changed, &key), Version::default());
    shared.change(|settings| {
        settings.begin("seed".into(), 1);
        deployment::Proposal::begin(settings, 1, Instant(0));
        settings.write([(key, Some(entry))]);
    });
    let text = shared.get().to_string();
    let has_user = |config: Config| config.admission.acl.authenticate(b"app", b"second").is_some();
    assert!(has_user(join(Config::default(), &text)));

    let (without_user, _) = SharedSettings::load(text.as_bytes(), &mut Config::default()).unwrap();
    assert!(!has_user(join(Config::default(), &without_user.get().to_string())));
    assert_eq!(join(Config::default(), FIXTURE).memory.limit, 2000);
}

#[test]
fn the_defaults_of_a_deployment_are_no_change_of_the_files() {
    // The setting has replaced the `maxmemory 0` that the previous release had as its default.
    let replaced = fingerprint(Some(b"0"));
    let text = format!(
        "hash-seed =\ndirective =maxmemory 1-1 {replaced:x} {replaced:x} =2000\nversion 1-1 1-1\n"
    );
    let mut config = Config::default();
    config.apply("deployment-name", &["shop"]).unwrap();
    config.set_usable_memory(1000);
    let (shared, warnings) = SharedSettings::load(text.as_bytes(), &mut config).unwrap();
    assert_eq!((config.memory.limit, warnings.len()), (2000, 0));
    let written = shared.for_files(config);
    assert!(written.has_deployment_default("maxmemory") && written.memory.limit == 700);
}

#[test]
fn the_file_of_the_second_format_detects_a_changed_case() {
    let fixture = include_str!("fixture_2.conf");
    let (shared, config) = start(fixture, "3000");
    assert!(config.admission.acl.authenticate(b"app", b"secret").is_some());
    assert!(fixture.ends_with(&shared.get().to_string()));
    let damaged = fixture.replace("=app", "=App");
    assert!(SharedSettings::load(damaged.as_bytes(), &mut files("1000")).is_err());
}
