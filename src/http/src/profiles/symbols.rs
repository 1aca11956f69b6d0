//! Finds the files and the functions that addresses of this process belong to.

use std::ffi::c_void;
use std::io;
use std::ops::Range;

/// The code of one file in the address space.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    pub addresses: Range<usize>,
    pub file_offset: u64,
    pub path: String,
}

/// A place in the source code. The file and the line are empty if the build has no line tables.
#[derive(Debug)]
pub(super) struct Symbol {
    pub function: String,
    pub file: String,
    pub line: u32,
}

/// Returns the mappings of code. That of the program comes first, as pprof expects.
pub(super) fn mappings() -> io::Result<Vec<Mapping>> {
    let maps = std::fs::read("/proc/self/maps")?;
    let mut found: Vec<Mapping> = String::from_utf8_lossy(&maps).lines().filter_map(parse_mapping).collect();
    let own_address = mappings as *const () as usize;
    found.sort_by_key(|mapping| !mapping.addresses.contains(&own_address));
    Ok(found)
}

fn parse_mapping(line: &str) -> Option<Mapping> {
    let mut fields = line.splitn(6, ' ');
    let (start, end) = fields.next()?.split_once('-')?;
    fields.next().filter(|permissions| permissions.contains('x'))?;
    Some(Mapping {
        addresses: usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?,
        file_offset: u64::from_str_radix(fields.next()?, 16).ok()?,
        path: fields.nth(2)?.trim_start().to_owned(),
    })
}

/// Returns the function of a return address, preceded by those that were inlined there. The names come from the
/// program, or from `pharos.debug` beside a stripped one.
pub(super) fn resolve(address: usize) -> Vec<Symbol> {
    let mut symbols = Vec::new();
    backtrace::resolve(address as *mut c_void, |symbol| {
        let Some(name) = symbol.name() else { return };
        let file = symbol.filename().map(|path| path.display().to_string()).unwrap_or_default();
        let function = with_module(format!("{name:#}"), &file);
        symbols.push(Symbol { function, file, line: symbol.lineno().unwrap_or(0) });
    });
    symbols
}

/// The line tables of a release build have bare names, such as `{async_fn#0}` or `append<T>`, which pprof would take for
/// one function. This replaces the type arguments of such a name with the module that its file suggests.
fn with_module(name: String, file: &str) -> String {
    let bare = name.split('<').next().filter(|bare| !bare.is_empty() && !bare.contains("::"));
    let source = file.strip_suffix(".rs").and_then(|path| path.rsplit_once("/src/"));
    let (Some(bare), Some((package, module))) = (bare, source) else { return name };

    // The folder of a dependency ends with its version.
    let folder = package.rsplit('/').next().unwrap_or(package);
    let words = folder.split('-').take_while(|word| !word.contains('.'));
    let package = words.collect::<Vec<_>>().join("_");

    let modules = module.split('/').filter(|part| !["lib", "mod"].contains(part));
    [package.as_str()].into_iter().chain(modules).chain([bare]).collect::<Vec<_>>().join("::")
}

/// Frees the debug symbols that [`resolve`] has loaded.
pub(super) fn release() {
    backtrace::clear_symbol_cache();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_gets_its_module() {
        for (name, file, expected) in [
            ("{async_fn#0}", "/build/storage/src/seal/sealer.rs", "storage::seal::sealer::{async_fn#0}"),
            ("grow<alloc::alloc::Global>", "/rustc/1a/library/alloc/src/raw_vec/mod.rs", "alloc::raw_vec::grow"),
            ("poll<T>", "/registry/src/index/futures-util-0.3.34/src/lib.rs", "futures_util::poll"),
            ("pharos_wal::writer::sync", "/build/cluster/wal/src/writer.rs", "pharos_wal::writer::sync"),
            ("<T as Clone>::clone", "/build/storage/src/index.rs", "<T as Clone>::clone"),
            ("do_rallocx", "/build/src/jemalloc.c", "do_rallocx"),
        ] {
            assert_eq!(with_module(name.to_owned(), file), expected);
        }
    }

    #[test]
    fn only_code_is_a_mapping() {
        let line = "55d0-56a0 r-xp 00a1f000 fe:00 1234       /opt/my tools/pharos";
        let path = "/opt/my tools/pharos".to_owned();
        assert_eq!(parse_mapping(line), Some(Mapping { addresses: 0x55d0..0x56a0, file_offset: 0xa1_f000, path }));
        assert_eq!(parse_mapping(&line.replace("r-xp", "rw-p")), None);
    }
}
