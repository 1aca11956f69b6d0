//! Lists the pages that `src/main.rs` embeds, so that no link between them leads to a page that was left out.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let mut entries = Vec::new();
    for folder in ["docs", "docs/adr", "docs/format", "docs/manual"] {
        println!("cargo::rerun-if-changed={folder}");
        for file in fs::read_dir(folder)? {
            let path = format!("{folder}/{}", file?.file_name().display());
            if path.ends_with(".md") {
                entries
                    .push(format!(r#"({path:?}, include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/", {path:?})))"#));
            }
        }
    }
    entries.sort();

    let out_dir = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it"));
    fs::write(out_dir.join("pages.rs"), format!("[{}]", entries.join(",\n")))
}
