//! The mechanisms that mute firing alerts: time intervals, inhibition and silences. These modules read no clock and do
//! no I/O.

pub mod inhibit;
pub mod interval;
pub mod silence;
