//! Samples the stacks of the threads that use the CPU.

use std::time::Duration;

use pharos_node::process_cpu_seconds;

use super::ProfileError;
use super::encode::{Profile, Sample};
use super::symbols::Mapping;

/// A round number would fall into step with periodic work.
const SAMPLES_PER_SECOND: i32 = 99;
const PERIOD_NS: i64 = 1_000_000_000 / SAMPLES_PER_SECOND as i64;
/// Unwinding a stack from a signal handler can deadlock or crash in these libraries, so they are not sampled.
const UNSAFE_LIBRARIES: [&str; 5] = ["libc.", "libc-", "libgcc", "libpthread", "vdso"];

/// Takes samples until `wait` returns.
pub(super) fn sample_during(wait: impl FnOnce(), mappings: &[Mapping]) -> Result<Profile, ProfileError> {
    // After its first failure to create a file, pprof would fail until the process ends.
    let writable = rustix::fs::access(std::env::temp_dir(), rustix::fs::Access::WRITE_OK);
    writable.map_err(|error| ProfileError::Sampler(std::io::Error::from(error).into()))?;

    let builder = pprof::ProfilerGuardBuilder::default().frequency(SAMPLES_PER_SECOND).blocklist(&UNSAFE_LIBRARIES);
    let sampler = builder.build().map_err(|error| match error {
        pprof::Error::Running => ProfileError::Running,
        other => ProfileError::Sampler(other),
    })?;

    let before = process_cpu_seconds();
    wait();
    let used = Duration::from_secs_f64((process_cpu_seconds() - before).max(0.0));
    let report = sampler.report().build_unresolved().map_err(ProfileError::Sampler)?;
    drop(sampler);

    let mut samples = Vec::new();
    for (stack, count) in &report.data {
        let addresses: Vec<usize> = stack.frames.iter().map(|frame| frame.ip() as usize).collect();
        let thread = String::from_utf8_lossy(&stack.thread_name[..stack.thread_name_length]).into_owned();
        samples.push(counted(interrupted(&addresses, mappings).to_vec(), Some(thread), *count as i64));
    }

    // A sample without a stack stands for the time in those libraries and their system calls, so that the total is right.
    let sampled: i64 = samples.iter().map(|sample| sample.values[0]).sum();
    let unsampled = used.as_nanos() as i64 / PERIOD_NS - sampled;
    samples.extend((unsampled > 0).then(|| counted(Vec::new(), None, unsampled)));

    Ok(Profile {
        value_types: [("samples", "count"), ("cpu", "nanoseconds")],
        period: PERIOD_NS,
        duration: report.timing.duration,
        count_hidden: |_| 0,
        samples,
    })
}

fn counted(stack: Vec<usize>, thread: Option<String>, count: i64) -> Sample {
    Sample { stack, thread, values: [count, count * PERIOD_NS] }
}

/// Removes the frames of the signal handler, which end with the first one outside the program.
fn interrupted<'a>(stack: &'a [usize], mappings: &[Mapping]) -> &'a [usize] {
    let is_in_program = |address: &usize| mappings.first().is_some_and(|program| program.addresses.contains(address));
    stack.iter().position(|address| !is_in_program(address)).map_or(stack, |trampoline| &stack[trampoline + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stack_begins_with_the_interrupted_function() {
        let program = [Mapping { addresses: 100..200, file_offset: 0, path: "pharos".to_owned() }];
        assert_eq!(interrupted(&[110, 120, 900, 130, 140, 950], &program), [130, 140, 950]);
        assert_eq!(interrupted(&[110, 120], &program), [110, 120]);
    }
}
