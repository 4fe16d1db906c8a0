//! The build script of `driver`: compiles jemalloc with size classes eight bytes apart.
//!
//! The source is that of the `tikv-jemalloc-sys` crate. Cargo must not build that crate: its script
//! takes the spacing only from an environment variable, which a manifest cannot set, and it
//! compiles the library three times.

mod support;

use std::fs;
use std::path::Path;
use std::process::Command;
use support::{find_source, is_linting, optimises_fully, run, variable};

const OPTIONS: &[&str] = &[
    "--with-lg-quantum=3",
    "--with-jemalloc-prefix=_rjem_",
    "--enable-stats",
    "--disable-cxx",
    "--disable-doc",
    "--disable-shared",
];

/// Renames jemalloc's internal symbols, so that a program can link two copies. Holdfast links one,
/// and generating this header takes a compilation of the whole library.
const PRIVATE_NAMESPACE: &str = "include/jemalloc/internal/private_namespace.h";

fn main() {
    // The manifest pins the version of the source.
    println!("cargo::rerun-if-changed=Cargo.toml");
    if is_linting() {
        return;
    }
    let directory = Path::new(&variable("OUT_DIR")).join("jemalloc");
    if directory.exists() {
        fs::remove_dir_all(&directory).expect("cannot remove the previous build");
    }
    fs::create_dir(&directory).expect("cannot create the build directory");
    configure(&directory);
    make(&directory);
    println!("cargo::rustc-link-search=native={}/lib", directory.display());
    println!("cargo::rustc-link-lib=static=jemalloc_pic");
}

fn configure(directory: &Path) {
    let (source, version) = find_source("tikv-jemalloc-sys");
    // A relative path, because make cannot handle spaces in that of Cargo's cache.
    std::os::unix::fs::symlink(source, directory.join("crate")).expect("cannot link the source");
    let level = if optimises_fully() { 3 } else { 1 };
    let compiler = cc::Build::new().warnings(false).opt_level(level).get_compiler();
    let with_wrapper = Some(compiler.cc_env()).filter(|command| !command.is_empty());
    let mut command = Command::new("sh");
    command.args(["crate/configure/configure", "--srcdir=crate/jemalloc"]).args(OPTIONS);
    command.arg(format!("--with-version={version}"));
    command.arg(format!("--host={}", variable("TARGET")));
    command.arg(format!("--build={}", variable("HOST")));
    command.env("CC", with_wrapper.unwrap_or_else(|| compiler.path().into()));
    run(command.env("CFLAGS", compiler.cflags_env()).current_dir(directory));
}

fn make(directory: &Path) {
    fs::write(directory.join(PRIVATE_NAMESPACE), "").expect("cannot write a header");
    let mut command = Command::new("make");
    command.args(["lib/libjemalloc_pic.a", "--old-file", PRIVATE_NAMESPACE]);
    if variable("DEBUG") == "false" {
        // Replaces jemalloc's own `-g3`, which takes a third of its build time.
        command.arg("EXTRA_CFLAGS=-g0");
    }
    // Shares Cargo's limit on parallel jobs.
    run(command.env("MAKEFLAGS", variable("CARGO_MAKEFLAGS")).current_dir(directory));
}
