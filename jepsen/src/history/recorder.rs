//! Collects events from all tasks of a run, timestamps them, and stores them in memory and in a file.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use super::{Action, Event, Kind};

/// A recorder of events. Clones share one history.
#[derive(Clone, Debug)]
pub struct Recorder {
    started: Instant,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    events: Vec<Event>,
    file: BufWriter<File>,
}

impl Recorder {
    pub fn create(path: &Path) -> io::Result<Self> {
        let state = State { events: Vec::new(), file: BufWriter::new(File::create(path)?) };
        Ok(Self { started: Instant::now(), state: Arc::new(Mutex::new(state)) })
    }

    /// Reads the events so far.
    pub fn inspect<T>(&self, read: impl FnOnce(&[Event]) -> T) -> T {
        read(&self.lock().events)
    }

    /// Records an event. It is timestamped and written under one lock, so that events are ordered by time.
    pub fn record(&self, process: u32, kind: Kind, action: Action, about: EventDetails<'_>) {
        let mut state = self.lock();
        let t_ns = u64::try_from(self.started.elapsed().as_nanos()).expect("a run is shorter than 500 years");
        let node = about.node.map(str::to_owned);
        let error = about.error;
        let event = Event { process, kind, action, t_ns, node, error };
        let line = serde_json::to_string(&event).expect("an event is plain data");
        // If the harness's disk is full, the final flush reports it.
        drop(writeln!(state.file, "{line}"));
        state.events.push(event);
    }

    pub fn elapsed_ns(&self) -> u64 {
        self.started.elapsed().as_nanos() as u64
    }

    /// Flushes the file and returns all events so far. Fails if the flush fails.
    pub fn finish(&self) -> io::Result<Vec<Event>> {
        let mut state = self.lock();
        state.file.flush()?;
        Ok(state.events.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics while holding the history")
    }
}

/// The optional fields of an event.
#[derive(Clone, Debug, Default)]
pub struct EventDetails<'a> {
    pub node: Option<&'a str>,
    pub error: Option<String>,
}

impl<'a> EventDetails<'a> {
    pub fn node(node: &'a str) -> Self {
        Self { node: Some(node), error: None }
    }
}

/// Reads a history from a file.
pub fn read(path: &Path) -> io::Result<Vec<Event>> {
    let lines = BufReader::new(File::open(path)?).lines();
    lines.map(|line| serde_json::from_str(&line?).map_err(io::Error::from)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Mark;

    #[test]
    fn recorded_events_are_read_back_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let recorder = Recorder::create(&path).unwrap();
        recorder.record(1, Kind::Invoke, Action::Mark(Mark::Healed), EventDetails::node("n1"));
        recorder.record(
            1,
            Kind::Info,
            Action::Mark(Mark::Healed),
            EventDetails { node: None, error: Some("late".into()) },
        );
        let events = recorder.finish().unwrap();
        assert_eq!(read(&path).unwrap(), events);
        assert!(events[0].t_ns < events[1].t_ns);
    }
}
