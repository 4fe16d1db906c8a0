//! The build script of `driver`: compiles jemalloc with fine size classes.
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

/// Settings for which `configure` has no option: a header, its text, and the replacement.
const PATCHES: [[&str; 3]; 2] = [
    // 16 size classes in each doubling instead of four.
    [
        "sc.h",
        "#define SC_LG_NGROUP 2
",
        "#define SC_LG_NGROUP 4
",
    ],
    // Only slabs have bitmaps. One with a bit for each size class would double their metadata.
    [
        "bitmap.h",
        "#if SC_LG_SLAB_MAXREGS > LG_CEIL(SC_NSIZES)
",
        "#if 1
",
    ],
];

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
    patch_headers(&directory);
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
    let page = page_size();
    command.args([format!("--with-lg-page={}", page.ilog2()), "--with-lg-hugepage=21".into()]);
    command.arg(format!("--with-malloc-conf=slab_sizes:{}", slab_sizes(page)));
    command.arg(format!("--with-version={version}"));
    command.arg(format!("--host={}", variable("TARGET")));
    command.arg(format!("--build={}", variable("HOST")));
    command.env("CC", with_wrapper.unwrap_or_else(|| compiler.path().into()));
    run(command.env("CFLAGS", compiler.cflags_env()).current_dir(directory));
}

/// The largest page size of the target's kernels. jemalloc works with any smaller one, and would
/// otherwise take that of the build host. ARM kernels have pages of 4, 16 or 64 KiB.
fn page_size() -> usize {
    if variable("CARGO_CFG_TARGET_ARCH") == "x86_64" { 4 << 10 } else { 64 << 10 }
}

/// Writes the changed headers to the build directory, where the compiler looks first.
fn patch_headers(directory: &Path) {
    for [name, old, new] in PATCHES {
        let header = Path::new("include/jemalloc/internal").join(name);
        let source = directory.join("crate/jemalloc").join(&header);
        let text = fs::read_to_string(source).expect("cannot read a header");
        assert!(text.contains(old), "{name} no longer has the line {old}");
        fs::write(directory.join(header), text.replace(old, new)).expect("cannot write a header");
    }
}

/// The pages of a slab for each size class: the fewest that waste at most 2%, including the slab's
/// metadata, and at least 16 KiB above 512 bytes. jemalloc's own choice leaves no remainder, but
/// with fine classes it takes many pages, which one allocation can keep in use.
fn slab_sizes(page: usize) -> String {
    const METADATA: usize = 128;
    let next = |size: &usize| Some(size + ((size + 1).next_power_of_two() / 32).max(8));
    let classes = std::iter::successors(Some(8), next).take_while(|size| *size < 16 * page);
    let setting = |size| {
        let fits = |bytes: usize| (bytes % size + METADATA) * 50 <= bytes;
        // jemalloc reduces this to 512 allocations.
        let least = if size > 512 { (16_usize << 10).div_ceil(page) } else { 1 };
        let pages =
            (least..).find(|pages| fits(pages * page)).expect("a multiple of the size fits");
        format!("{size}-{size}:{pages}")
    };
    classes.map(setting).collect::<Vec<_>>().join("|")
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
