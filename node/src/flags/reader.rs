//! Parses flag values into typed values, and reports invalid ones.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_model::{byte_size, duration, number};
use pharos_query::resolution::{Resolution, UnknownResolution};
use pharos_replica::config::PARTITIONS_MAX;

use super::FlagError;

/// A typed view of the flag values, which are keyed by flag name.
pub(super) struct FlagReader<'a>(pub(super) &'a BTreeMap<String, String>);

impl FlagReader<'_> {
    pub(super) fn error(&self, flag: &'static str, reason: impl Into<String>) -> FlagError {
        FlagError::Value { flag, value: self.0[flag].clone(), reason: reason.into() }
    }

    pub(super) fn bool(&self, flag: &'static str) -> bool {
        self.0[flag] == "true"
    }

    pub(super) fn duration(&self, flag: &'static str) -> Result<Duration, FlagError> {
        match self.milliseconds(flag)? {
            0 => Err(self.error(flag, "must be above zero")),
            ms => Ok(Duration::from_millis(ms)),
        }
    }

    /// Parses a duration. Returns `None` for an empty value and for zero, which both mean "not set".
    pub(super) fn duration_unless_zero(&self, flag: &'static str) -> Result<Option<Duration>, FlagError> {
        if self.0[flag].is_empty() {
            return Ok(None);
        }
        let ms = self.milliseconds(flag)?;
        Ok(Some(Duration::from_millis(ms)).filter(|duration| !duration.is_zero()))
    }

    pub(super) fn milliseconds(&self, flag: &'static str) -> Result<u64, FlagError> {
        let ms = duration::parse_ms(&self.0[flag]).map_err(|error| self.error(flag, error.to_string()))?;
        u64::try_from(ms).map_err(|_| self.error(flag, "must not be negative"))
    }

    // As in Prometheus, integer flags accept floats: `1e8` is valid, and `2.5` means 2.
    pub(super) fn float(&self, flag: &'static str) -> Result<f64, FlagError> {
        let float = number::parse_float(&self.0[flag]).filter(|float| !float.is_nan());
        float.ok_or_else(|| self.error(flag, "not a number"))
    }

    /// Parses a limit. Returns 0, meaning no limit, for zero and for negative numbers.
    pub(super) fn limit(&self, flag: &'static str) -> Result<usize, FlagError> {
        Ok(self.float(flag)?.max(0.0) as usize)
    }

    pub(super) fn number(&self, flag: &'static str, min: usize) -> Result<usize, FlagError> {
        let float = self.float(flag)?;
        if float < min as f64 { Err(self.error(flag, format!("must be at least {min}"))) } else { Ok(float as usize) }
    }

    pub(super) fn number_unless_empty(&self, flag: &'static str, min: usize) -> Result<Option<usize>, FlagError> {
        if self.0[flag].is_empty() { Ok(None) } else { self.number(flag, min).map(Some) }
    }

    pub(super) fn partitions(&self, flag: &'static str) -> Result<u16, FlagError> {
        match self.number(flag, 1)? {
            n if n <= usize::from(PARTITIONS_MAX) => Ok(n as u16),
            _ => Err(self.error(flag, format!("must be at most {PARTITIONS_MAX}"))),
        }
    }

    pub(super) fn bytes(&self, flag: &'static str) -> Result<u64, FlagError> {
        let bytes = byte_size::parse(&self.0[flag]).map_err(|error| self.error(flag, error.to_string()))?;
        u64::try_from(bytes).map_err(|_| self.error(flag, "must not be negative"))
    }

    /// Parses a size. Returns `None` for an empty value and for zero, which both mean "no limit".
    pub(super) fn bytes_unless_zero(&self, flag: &'static str) -> Result<Option<u64>, FlagError> {
        if self.0[flag].is_empty() { Ok(None) } else { Ok(Some(self.bytes(flag)?).filter(|bytes| *bytes > 0)) }
    }

    pub(super) fn memory(&self, flag: &'static str) -> Result<usize, FlagError> {
        match self.bytes(flag)? {
            0 => Err(self.error(flag, "must be above zero")),
            bytes => Ok(usize::try_from(bytes).unwrap_or(usize::MAX)),
        }
    }

    pub(super) fn memory_unless_empty(&self, flag: &'static str) -> Result<Option<usize>, FlagError> {
        if self.0[flag].is_empty() { Ok(None) } else { self.memory(flag).map(Some) }
    }

    /// Parses the memory of a whole node. A size in which no node can run is most likely a mistake in the unit.
    pub(super) fn memory_limit(&self, flag: &'static str) -> Result<Option<usize>, FlagError> {
        match self.memory_unless_empty(flag)? {
            Some(bytes) if bytes < 64 << 20 => Err(self.error(flag, "must be at least 64MB")),
            limit => Ok(limit),
        }
    }

    pub(super) fn one_of(&self, flag: &'static str, choices: &[&str]) -> Result<String, FlagError> {
        let value = &self.0[flag];
        if choices.contains(&value.as_str()) {
            Ok(value.clone())
        } else {
            Err(self.error(flag, format!("must be one of {}", choices.join(", "))))
        }
    }

    pub(super) fn resolution(&self, flag: &'static str) -> Result<Resolution, FlagError> {
        self.0[flag].parse().map_err(|error: UnknownResolution| self.error(flag, error.to_string()))
    }

    pub(super) fn origin(&self, flag: &'static str) -> Result<Option<regex::Regex>, FlagError> {
        let pattern = Some(&self.0[flag]).filter(|pattern| !pattern.is_empty());
        let anchored = pattern.map(|pattern| regex::Regex::new(&format!("^(?:{pattern})$")));
        anchored.transpose().map_err(|error| self.error(flag, error.to_string()))
    }
}
