//! The time zone of the process, which Go calls `Local`.

use std::path::Path;
use std::sync::OnceLock;

use chrono::{DateTime, Offset};
use chrono_tz::{OffsetName, TZ_VARIANTS, Tz};

const SYSTEM_FILE: &str = "/etc/localtime";

static LOCAL: OnceLock<Tz> = OnceLock::new();

/// Returns the local time zone, which is UTC until [`set`] is called.
pub fn get() -> Tz {
    LOCAL.get().copied().unwrap_or(Tz::UTC)
}

/// Describes the local time zone by its offsets in two seasons, which are the same for all names of a zone.
pub fn description() -> String {
    let at = |second| DateTime::from_timestamp(second, 0).unwrap_or_default().with_timezone(&get()).offset().fix();
    format!("{} in January, {} in June", at(RECENT - 150 * 86_400), at(RECENT))
}

/// Sets the local time zone at process start. Later calls have no effect.
pub fn set(zone: Tz) {
    LOCAL.get_or_init(|| zone);
}

/// Finds the zone for a value of the variable `TZ`, which is a name or a path. Without the variable, it is the system's
/// zone. Returns `None` if the value names no known zone.
pub fn find(variable: Option<&str>) -> Option<Tz> {
    match variable.map(|value| value.strip_prefix(':').unwrap_or(value)) {
        None => Some(of_file(Path::new(SYSTEM_FILE)).unwrap_or(Tz::UTC)),
        Some("") => Some(Tz::UTC),
        Some(path) if path.starts_with('/') => of_file(Path::new(path)),
        Some(name) => name.parse().ok(),
    }
}

/// Identifies a zone file by its content. Its name proves nothing: a container that mounts the host's file over
/// `/etc/localtime` finds it at the end of a link to `Etc/UTC`.
fn of_file(path: &Path) -> Option<Tz> {
    let periods = periods(&std::fs::read(path).ok()?)?;
    let agrees = |zone: &Tz, period: &Period| {
        let Some(start) = DateTime::from_timestamp(period.start, 0) else { return false };
        let offset = *start.with_timezone(zone).offset();
        offset.fix().local_minus_utc() == period.offset && offset.abbreviation().is_none_or(|name| name == period.name)
    };
    let named =
        std::fs::canonicalize(path).ok().and_then(|path| path.to_str()?.rsplit_once("zoneinfo/")?.1.parse().ok());
    // The file may come from another release of the zone database, so the best match counts. Of equals, the last wins.
    let last = periods.last()?;
    let is_constant = |zone: &Tz| agrees(zone, &Period { start: RECENT, ..last.clone() });
    let candidates = TZ_VARIANTS.into_iter().chain([Tz::UTC]).chain(named).filter(|zone| agrees(zone, last));
    candidates.max_by_key(|zone| (periods.iter().filter(|period| agrees(zone, period)).count(), is_constant(zone)))
}

/// The middle of 2025, in Unix seconds.
const RECENT: i64 = 1_750_000_000;

/// A period in which a zone has one offset from UTC.
#[derive(Clone, Debug)]
struct Period {
    start: i64,
    offset: i32,
    name: String,
}

/// Reads the periods from the 64-bit part of a TZif file (RFC 8536).
fn periods(file: &[u8]) -> Option<Vec<Period>> {
    let counts = |header: &[u8]| -> Option<[usize; 6]> {
        let numbers = header.strip_prefix(b"TZif")?.get(16..40)?.as_chunks::<4>().0;
        Some(std::array::from_fn(|at| u32::from_be_bytes(numbers[at]) as usize))
    };

    let [universal, standard, leaps, times, types, chars] = counts(file)?;
    let second = file.get(44 + universal + standard + 8 * leaps + 5 * times + 6 * types + chars..)?;
    let [_, _, _, times, types, _] = counts(second)?;
    let (starts, rest) = second.get(44..)?.split_at_checked(8 * times)?;
    let (indexes, rest) = rest.split_at_checked(times)?;
    let (types, names) = rest.split_at_checked(6 * types)?;

    let period = |start: i64, index: u8| {
        let [a, b, c, d, _, name] = *types.as_chunks::<6>().0.get(usize::from(index))?;
        let name = names.get(usize::from(name)..)?.split(|byte| *byte == 0).next()?;
        Some(Period {
            start,
            offset: i32::from_be_bytes([a, b, c, d]),
            name: String::from_utf8_lossy(name).into_owned(),
        })
    };

    if times == 0 {
        return Some(vec![period(0, 0)?]);
    }
    starts
        .as_chunks::<8>()
        .0
        .iter()
        .zip(indexes)
        .map(|(start, index)| period(i64::from_be_bytes(*start), *index))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_names_a_zone_or_a_file() {
        let tokyo = Some(Tz::Asia__Tokyo);
        assert_eq!([Some("Asia/Tokyo"), Some(":Asia/Tokyo"), Some("")].map(find), [tokyo, tokyo, Some(Tz::UTC)]);
        assert_eq!([Some("Mars/Olympus"), Some("/dev/null")].map(find), [None, None]);
        let copied = find(Some(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/localtime"))).unwrap();
        let shown = |at| DateTime::from_timestamp(at, 0).unwrap().with_timezone(&copied).to_string();
        assert_eq!(shown(1_800_000_000), "2027-01-15 09:00:00 CET");
        assert_eq!(shown(1_815_000_000), "2027-07-08 00:40:00 CEST");
    }
}
