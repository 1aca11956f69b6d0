//! Why nobody is notified of alerts that fire: a time of day, another alert, somebody's silence. No clock, no IO.

pub mod inhibit;
pub mod interval;
pub mod silence;
