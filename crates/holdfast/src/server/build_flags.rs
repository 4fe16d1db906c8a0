//! Reports a build that lacks the settings of `.cargo/config.toml`.
//!
//! They are environment variables for the build scripts of dependencies, which a manifest cannot
//! set, and `cargo install --git` does not read that file.

/// A log line for each setting that this binary was built without.
pub(super) fn notices() -> Vec<String> {
    missing(option_env!("JEMALLOC_SYS_WITH_LG_QUANTUM"), option_env!("LUAU_CXXFLAGS"))
}

fn missing(lg_quantum: Option<&str>, luau_flags: Option<&str>) -> Vec<String> {
    let settings = [
        (
            lg_quantum == Some("3"),
            "JEMALLOC_SYS_WITH_LG_QUANTUM=3",
            "small keys take up to 8 bytes more memory each",
        ),
        (
            luau_flags.is_some_and(|flags| flags.contains("-DLUAI_MAXCALLS=")),
            "LUAU_CXXFLAGS=-DLUAI_MAXCALLS=200000",
            "scripts can nest only 20000 calls, tail calls included",
        ),
    ];
    let missing = settings.into_iter().filter(|(is_set, ..)| !is_set);
    let notice = |(_, variable, effect)| {
        format!("This binary was built without {variable}: {effect}. Set it and reinstall.")
    };
    missing.map(notice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_build_without_the_settings_is_reported() {
        assert_eq!(notices(), Vec::<String>::new());
        assert_eq!(missing(None, Some("-O2")).len(), 2);
    }

    #[test]
    fn the_readme_names_every_setting() {
        let readme = include_str!("../../../../README.md");
        for notice in missing(None, None) {
            let variable = notice.split([' ', ':']).find(|word| word.contains('=')).unwrap();
            assert!(readme.contains(variable), "{variable}");
        }
    }
}
