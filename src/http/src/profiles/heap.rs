//! Reads the allocations that jemalloc has sampled and that are still in use.

use std::ffi::{CString, c_char};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};

use super::ProfileError;
use super::encode::{Profile, Sample};
use super::symbols::Symbol;

/// The name of each function through which Rust enters the allocator contains one of these.
const ALLOCATOR_ENTRIES: [&str; 6] = [
    "_rjem_",
    "__rust_alloc",
    "__rust_realloc",
    "alloc::alloc::alloc",
    "alloc::alloc::realloc",
    "alloc::alloc::Global::",
];
/// These crates allocate on behalf of their callers.
const COLLECTION_CRATES: [&str; 5] = ["alloc::", "core::", "std::", "hashbrown::", "bytes::"];

pub(super) fn dump() -> Result<Profile, ProfileError> {
    // jemalloc writes only to a path. A file in memory works on a full or read-only disk too.
    let file = File::from(memfd_create("heap-profile", MemfdFlags::CLOEXEC).map_err(io::Error::from)?);
    let path = CString::new(format!("/proc/self/fd/{}", file.as_raw_fd())).expect("the path has no NUL");

    // SAFETY: `prof.dump` takes a pointer to a C string, and reads it only during the call.
    #[expect(unsafe_code, reason = "jemalloc's control interface is untyped")]
    let written = unsafe { tikv_jemalloc_ctl::raw::write::<*const c_char>(b"prof.dump\0", path.as_ptr()) };
    written.map_err(ProfileError::Allocator)?;

    parse(&io::read_to_string(file)?).ok_or(ProfileError::Format)
}

/// Parses a dump in the format `heap_v2`. A line with `@` has a stack, and the next line has its objects and bytes.
fn parse(dump: &str) -> Option<Profile> {
    let mut lines = dump.lines().take_while(|line| *line != "MAPPED_LIBRARIES:");
    let period: i64 = lines.next()?.strip_prefix("heap_v2/")?.parse().ok()?;

    let mut samples = Vec::new();
    while let Some(line) = lines.next() {
        let Some(addresses) = line.strip_prefix('@') else { continue };
        let address = |text: &str| usize::from_str_radix(text.strip_prefix("0x")?, 16).ok();
        let stack = addresses.split_whitespace().map(address).collect::<Option<_>>()?;

        let (objects, rest) = lines.next()?.trim_start().strip_prefix("t*: ")?.split_once(": ")?;
        let objects: f64 = objects.parse().ok()?;
        let bytes: f64 = rest.split(' ').next()?.parse().ok()?;
        if objects > 0.0 && bytes > 0.0 {
            // Each sampled object stands for those of its size that were not sampled.
            let probability = -(-bytes / objects / period as f64).exp_m1();
            let values = [objects, bytes].map(|sampled| (sampled / probability).round() as i64);
            samples.push(Sample { stack, thread: None, values });
        }
    }

    Some(Profile {
        value_types: [("inuse_objects", "count"), ("inuse_space", "bytes")],
        period,
        duration: Duration::ZERO,
        count_hidden: count_allocating,
        samples,
    })
}

/// Counts the innermost functions that belong to the allocator or to a collection. The next one has asked for the memory.
fn count_allocating(stack: &[&Symbol]) -> usize {
    let is_entry = |symbol: &&Symbol| ALLOCATOR_ENTRIES.iter().any(|entry| symbol.function.contains(entry));
    let in_allocator = stack.iter().rposition(is_entry).map_or(0, |outermost| outermost + 1);

    let is_in_collection = |symbol: &&&Symbol| {
        // A trait method is named `<Type as Trait>::method`, and a type without a path is a primitive or a parameter.
        let owner = symbol.function.trim_start_matches('<').split(" as ").find(|part| part.contains("::"));
        owner.is_some_and(|owner| COLLECTION_CRATES.iter().any(|name| owner.starts_with(name)))
    };
    in_allocator + stack[in_allocator..].iter().take_while(is_in_collection).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_objects_are_scaled_by_how_rarely_they_are_sampled() {
        let dump = "heap_v2/1048576\n  t*: 3: 104857632 [0: 0]\n  t0: 3: 104857632 [0: 0]\n\
                    @ 0x10 0x2f\n  t*: 2: 32 [0: 0]\n  t0: 2: 32 [0: 0]\n\
                    @ 0x11\n  t*: 0: 0 [0: 0]\n\
                    @ 0x12\n  t*: 1: 104857600 [0: 0]\n\n\
                    MAPPED_LIBRARIES:\n@ not a stack\n";
        let samples = parse(dump).unwrap().samples.into_iter().map(|sample| (sample.stack, sample.values));
        let expected = [(vec![0x10, 0x2f], [131_073, 2_097_168]), (vec![0x12], [1, 104_857_600])];
        assert_eq!(samples.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn memory_belongs_to_the_caller_of_a_collection() {
        let functions = [
            "irallocx_prof",
            "_rjem_realloc",
            "<pharos_query::MeteredAllocator<A> as core::alloc::GlobalAlloc>::realloc",
            "__rustc::__rust_realloc",
            "alloc::raw_vec::finish_grow",
            "<T as alloc::slice::ConvertVec>::to_vec",
            "<pharos_model::LabelSet as core::clone::Clone>::clone",
            "core::iter::Iterator::collect",
        ];
        let symbols = functions.map(|name| Symbol { function: name.to_owned(), file: String::new(), line: 0 });
        assert_eq!(count_allocating(&symbols.each_ref()), 6);
    }

    #[test]
    fn another_format_is_not_taken_for_an_empty_heap() {
        for dump in ["", "heap_v3/1024\n", "heap_v2/1024\n@ 0x10\n", "heap_v2/1024\n@ 16\n  t*: 1: 8 [0: 0]\n"] {
            assert!(parse(dump).is_none(), "{dump}");
        }
    }
}
