//! Puts scrapes and rules before pushes, and pushes before queries, on a node that is short of CPU. See
//! `docs/adr/0070-priorities-under-overload.md`.
//!
//! Scrapes and rules record in [`Deadlines`] how late they are, and [`CpuTimes`] shows whether threads wait for a CPU.
//! [`CpuUse`] estimates who has used it. From these, the [`Controller`] decides the permits of queries and pushes. Each
//! gate enforces those with a [`Throttle`].

mod controller;
mod cpu_times;
mod cpu_use;
mod deadlines;
mod throttle;
mod work_timer;

pub use controller::{Controller, Decision, LATE, Observation, STEP};
pub use cpu_times::{CpuTimes, ThreadRole, ThreadTimes, machine_id};
pub use cpu_use::{Activity, CpuUse, RunningTimes};
pub use deadlines::{Deadlines, UrgentWork};
pub use throttle::{Permits, Throttle};
pub use work_timer::WorkTimer;
