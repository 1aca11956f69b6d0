//! Tells jemalloc when to return freed memory to the system.

use tikv_jemalloc_ctl::raw;
use tracing::warn;

/// See [`pharos_node::ProcessContext::return_freed_memory_at_once`].
pub(crate) fn return_freed_memory_at_once(at_once: bool) {
    if let Err(error) = set_decay(at_once) {
        warn!(%error, "cannot tell the allocator when to return freed memory");
    }
}

#[expect(unsafe_code, reason = "jemalloc's control interface is untyped")]
fn set_decay(at_once: bool) -> tikv_jemalloc_ctl::Result<()> {
    // SAFETY: The first is a `ssize_t` and the second an `unsigned`, and reading them has no effect.
    let (usual_ms, arenas) =
        unsafe { (raw::read::<isize>(b"opt.dirty_decay_ms\0")?, raw::read::<u32>(b"arenas.narenas\0")?) };
    let decay_ms = if at_once { 0 } else { usual_ms };

    // SAFETY: These settings are a `ssize_t` too, and may be changed while other threads allocate.
    unsafe {
        // This is for the arenas that are not in use yet, whose own setting cannot be written.
        raw::write(b"arenas.dirty_decay_ms\0", decay_ms)?;
        for arena in 0..arenas {
            let _ = raw::write(format!("arena.{arena}.dirty_decay_ms\0").as_bytes(), decay_ms);
        }
    }
    Ok(())
}
