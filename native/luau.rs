//! The build script of `script`: compiles the parts of Luau that Holdfast uses.
//!
//! The source is that of the `luau0-src` crate, in the version that `mlua-sys` selects. Their own
//! build takes the depth of the call stack only from an environment variable, which a manifest
//! cannot set, and takes three times as long.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "not a state machine")]

mod support;

use std::fs;
use std::path::{Path, PathBuf};
use support::{find_source, is_linting, optimises_fully, variable};

const VM: &[&str] = &["VM", "Custom"];
/// The compiler, and `require`, which `mlua` links although scripts cannot call it.
const FRONT_END: &[&str] = &["Common", "Ast", "Bytecode", "Compiler", "Config", "Require"];
/// `script::raw` replaces the first. Nothing calls the others.
const OMITTED: &[&str] = &["lnumprint.cpp", "BytecodeGraph.cpp", "PrettyPrinter.cpp", "Sccp.cpp"];

const DEFINES: &[(&str, &str)] = &[
    // Luau has no tail calls, so scripts need more than its default of 20,000 frames.
    ("LUAI_MAXCALLS", "200000"),
    // `mlua-sys` assumes the rest.
    ("LUAI_MAXCSTACK", "1000000"),
    ("LUA_VECTOR_SIZE", "3"),
    ("LUA_API", "extern \"C\""),
    ("LUACODE_API", "extern \"C\""),
];

fn main() {
    if is_linting() {
        return;
    }
    let luau = find_source("luau0-src").0.join("luau");
    let mut build = cc::Build::new();
    build.cpp(true).std("c++17").warnings(false).flag("-fno-math-errno");
    build.includes(VM.iter().chain(FRONT_END).map(|part| luau.join(part).join("include")));
    build.include(luau.join("VM/src"));
    for (name, value) in DEFINES {
        build.define(name, *value);
    }
    if variable("PROFILE") == "debug" {
        build.define("LUAU_ENABLE_ASSERT", None);
    }
    // `mlua` follows this crate on the linker's command line, where GNU ld would no longer search
    // the archives. The linker still discards unused functions.
    build.link_lib_modifier("+whole-archive");

    // As one file, the front end instantiates the templates of the standard library only once.
    let front_end = Path::new(&variable("OUT_DIR")).join("front_end.cpp");
    let include = |file: &PathBuf| format!("#include \"{}\"\n", file.display());
    let text: String = sources(&luau, FRONT_END).iter().map(include).collect();
    fs::write(&front_end, text).expect("cannot write front_end.cpp");

    let [front_end_level, vm_level] = if optimises_fully() { ["3", "3"] } else { ["g", "1"] };
    build.clone().opt_level_str(front_end_level).file(front_end).compile("luaufrontend");
    build.opt_level_str(vm_level).files(sources(&luau, VM)).compile("luauvm");
}

/// Returns the files to compile, sorted so that builds are reproducible.
fn sources(luau: &Path, parts: &[&str]) -> Vec<PathBuf> {
    let list = |part| fs::read_dir(luau.join(part).join("src")).expect("cannot list Luau's source");
    let mut files: Vec<_> = parts.iter().flat_map(list).flatten().map(|file| file.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "cpp"));
    files.retain(|file| !OMITTED.iter().any(|name| file.ends_with(name)));
    files.sort();
    files
}
