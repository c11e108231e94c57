//! Gives the linker a flag that saves size, where it works. The console has this build script too.
//!
//! A file in `.cargo` cannot set it: `cargo install --git` ignores it, and GNU ld and Apple's linker refuse it.

use std::env;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Without link-time optimisation each package has its own copies of generic functions.
const FOLD_IDENTICAL_CODE: &str = "-Wl,--icf=all";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed=RUSTC_LINKER");
    if variable("OPT_LEVEL")? == "0" {
        return Ok(());
    }
    let directory = PathBuf::from(variable("OUT_DIR")?);
    if links_with(FOLD_IDENTICAL_CODE, &directory)? {
        println!("cargo::rustc-link-arg-bins={FOLD_IDENTICAL_CODE}");
    }
    Ok(())
}

/// Links an empty program with the compiler, target, linker and flags of this build.
fn links_with(flag: &str, directory: &Path) -> io::Result<bool> {
    std::fs::write(directory.join("probe.rs"), "fn main() {}")?;
    let flags = variable("CARGO_ENCODED_RUSTFLAGS")?;
    let linked = Command::new(variable("RUSTC")?)
        .arg(directory.join("probe.rs"))
        .arg("--out-dir")
        .arg(directory)
        .args(["--target", &variable("TARGET")?])
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(flags.split('\x1f').filter(|flag| !flag.is_empty()))
        .arg(format!("-Clink-arg={flag}"))
        .output()?;
    Ok(linked.status.success())
}

fn variable(name: &str) -> io::Result<String> {
    env::var(name).map_err(|error| io::Error::other(format!("read {name}: {error}")))
}
