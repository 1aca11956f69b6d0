//! Encodes a profile as the message `Profile` of pprof's `profile.proto`, compressed with gzip.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use pharos_model::TimestampMs;
use prost::Message as _;

use super::symbols::{Mapping, Symbol};
use super::wire;

/// The function that a sample without a stack is shown in.
const WITHOUT_STACK: &str = "[kernel and C library]";

#[derive(Debug)]
pub(super) struct Profile {
    /// The name and the unit of each value of a sample.
    pub value_types: [(&'static str, &'static str); 2],
    /// How much of the second value lies between two samples.
    pub period: i64,
    pub duration: Duration,
    /// Returns how many of the innermost functions of a stack are left out.
    pub count_hidden: fn(&[&Symbol]) -> usize,
    pub samples: Vec<Sample>,
}

#[derive(Debug)]
pub(super) struct Sample {
    /// The return addresses, from the innermost call outwards.
    pub stack: Vec<usize>,
    pub thread: Option<String>,
    pub values: [i64; 2],
}

pub(super) fn encode(
    profile: &Profile,
    started_ms: TimestampMs,
    mappings: &[Mapping],
    resolve: fn(usize) -> Vec<Symbol>,
) -> io::Result<Vec<u8>> {
    let unknown = Symbol { function: WITHOUT_STACK.to_owned(), file: String::new(), line: 0 };
    let mut symbols = HashMap::from([(0, vec![unknown])]);
    for &address in profile.samples.iter().flat_map(|sample| &sample.stack) {
        symbols.entry(address).or_insert_with(|| resolve(address));
    }

    let mut tables = Tables::new(mappings);
    for sample in &profile.samples {
        let shown = shown_frames(&sample.stack, &symbols, profile.count_hidden);
        let locations = shown.into_iter().map(|(address, symbols)| tables.location(address, symbols)).collect();
        let thread =
            sample.thread.iter().map(|name| wire::Pair { first: tables.string("thread"), second: tables.string(name) });
        let labels = thread.collect();
        tables.message.samples.push(wire::Sample { locations, values: sample.values.to_vec(), labels });
    }

    let value_types =
        profile.value_types.map(|(name, unit)| wire::Pair { first: tables.string(name), second: tables.string(unit) });
    let message = wire::Profile {
        period_type: Some(value_types[1]),
        value_types: value_types.to_vec(),
        time_ns: started_ms.saturating_mul(1_000_000),
        duration_ns: profile.duration.as_nanos() as i64,
        period: profile.period,
        ..tables.message
    };

    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&message.encode_to_vec())?;
    compressed.finish()
}

/// Returns the addresses of a stack with their functions, except for the hidden ones. The address 0 stands for a missing
/// stack.
fn shown_frames<'a>(
    stack: &[usize],
    symbols: &'a HashMap<usize, Vec<Symbol>>,
    count_hidden: fn(&[&Symbol]) -> usize,
) -> Vec<(usize, &'a [Symbol])> {
    // An unwinder ends a complete stack with the address 0.
    let stack = stack.strip_suffix(&[0]).unwrap_or(stack);
    let stack = if stack.is_empty() { &[0][..] } else { stack };

    let functions: Vec<&Symbol> = stack.iter().flat_map(|address| &symbols[address]).collect();
    let mut hidden = count_hidden(&functions).min(functions.len().saturating_sub(1));

    let mut shown = Vec::new();
    for address in stack {
        let inlined = &symbols[address];
        if hidden == 0 || hidden < inlined.len() {
            shown.push((*address, &inlined[hidden..]));
        }
        hidden = hidden.saturating_sub(inlined.len());
    }
    shown
}

/// A message that is being built, with the IDs of what it has so far.
struct Tables {
    message: wire::Profile,
    strings: HashMap<String, i64>,
    functions: HashMap<(i64, i64), u64>,
    /// The key is the address, and the number of its functions that are shown.
    locations: HashMap<(usize, usize), u64>,
}

impl Tables {
    fn new(mappings: &[Mapping]) -> Self {
        let mut tables = Self {
            message: wire::Profile::default(),
            strings: HashMap::new(),
            functions: HashMap::new(),
            locations: HashMap::new(),
        };
        // The format reserves the first string.
        tables.string("");

        for (id, mapping) in (1..).zip(mappings) {
            let file = tables.string(&mapping.path);
            tables.message.mappings.push(wire::Mapping {
                id,
                start: mapping.addresses.start as u64,
                end: mapping.addresses.end as u64,
                file_offset: mapping.file_offset,
                file,
                has_functions: false,
            });
        }
        tables
    }

    fn string(&mut self, text: &str) -> i64 {
        *self.strings.entry(text.to_owned()).or_insert_with(|| {
            self.message.strings.push(text.to_owned());
            self.message.strings.len() as i64 - 1
        })
    }

    fn function(&mut self, symbol: &Symbol) -> u64 {
        let name = self.string(&symbol.function);
        let file = self.string(&symbol.file);
        *self.functions.entry((name, file)).or_insert_with(|| {
            let id = self.message.functions.len() as u64 + 1;
            self.message.functions.push(wire::Function { id, name, file });
            id
        })
    }

    /// Returns the ID of the location of a return address.
    fn location(&mut self, return_address: usize, symbols: &[Symbol]) -> u64 {
        let key = (return_address, symbols.len());
        if let Some(&id) = self.locations.get(&key) {
            return id;
        }

        let line = |symbol: &Symbol| wire::Line { function: self.function(symbol), line: symbol.line.into() };
        let lines: Vec<wire::Line> = symbols.iter().map(line).collect();

        // pprof looks up the names itself for a mapping without functions. It needs an address within the call for that.
        let address = return_address.saturating_sub(1) as u64;
        let found = self.message.mappings.iter_mut().find(|mapping| (mapping.start..mapping.end).contains(&address));
        let mapping = found.map_or(0, |mapping| {
            mapping.has_functions |= !lines.is_empty();
            mapping.id
        });

        let id = self.message.locations.len() as u64 + 1;
        self.message.locations.push(wire::Location { id, mapping, address, lines });
        self.locations.insert(key, id);
        id
    }
}
