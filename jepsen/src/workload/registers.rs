//! The M-reg workload, which uses configuration documents as registers and changes them by compare-and-swap through any
//! node.

use super::Shared;
use super::pace::Pace;
use crate::client::cluster::{Document, PutOutcome};
use crate::env::Endpoint;
use crate::history::{Action, EventDetails, Kind, RegisterCall, RegisterOp};

/// The name of each register, and a text without effect that its value follows in a comment. Nodes accept only documents
/// that they know, and no other workload uses these.
const DOCUMENTS: [(&str, &str); 3] =
    [("drop.yml", "drop: []"), ("limits.yml", "tenants: {}"), ("views.yml", "views: {}")];
const REGISTERS: usize = DOCUMENTS.len();

/// Runs one client. It swaps the value that it last saw for a globally unique one, and occasionally reads.
pub async fn swap_until_stopped(client: u64, rate: f64, mut rng: fastrand::Rng, shared: Shared) {
    let mut pace = Pace::new(rate, shared.stop.clone());
    let mut process = shared.processes.next();
    let mut seen: [Option<Document>; REGISTERS] = Default::default();
    let mut written = 0;
    while pace.turn().await {
        let register = rng.usize(..REGISTERS);
        let turn = RegisterClient { process, register, endpoint: shared.endpoint(&mut rng), shared: &shared };
        let known = seen[register].take().filter(|_| rng.u8(..3) > 0);
        let (kind, now) = match known {
            Some(known) => {
                written += 1;
                turn.swap(known, client << 32 | written).await
            }
            None => turn.read().await,
        };
        seen[register] = now;
        if kind == Kind::Info {
            process = shared.processes.next();
        }
    }
}

/// The context of one call on a register.
struct RegisterClient<'a> {
    process: u32,
    register: usize,
    endpoint: Endpoint,
    shared: &'a Shared,
}

impl RegisterClient<'_> {
    /// Reads the register, and returns the outcome and the document if it is known.
    async fn read(&self) -> (Kind, Option<Document>) {
        self.note(Kind::Invoke, RegisterCall::Read(None), None);
        match self.shared.client.document(&self.endpoint.api, &name(self.register)).await {
            Ok(document) => {
                self.note(Kind::Ok, RegisterCall::Read(value_of(&document)), None);
                (Kind::Ok, Some(document))
            }
            Err(error) => {
                self.note(Kind::Info, RegisterCall::Read(None), Some(error));
                (Kind::Info, None)
            }
        }
    }

    async fn swap(&self, known: Document, to: u64) -> (Kind, Option<Document>) {
        let call = |swapped| RegisterCall::Cas { from: value_of(&known), to, swapped };
        self.note(Kind::Invoke, call(false), None);
        let name = name(self.register);
        let content = content(self.register, to);
        let (kind, swapped, error) =
            match self.shared.client.put_document(&self.endpoint.api, &name, known.version, &content).await {
                PutOutcome::Done => (Kind::Ok, true, None),
                PutOutcome::Conflict => (Kind::Ok, false, None),
                PutOutcome::Failed(error) => (Kind::Fail, false, Some(error)),
                PutOutcome::Unknown(error) => (Kind::Info, false, Some(error)),
            };
        self.note(kind, call(swapped), error);
        (kind, swapped.then(|| Document { version: known.version + 1, content }))
    }

    fn note(&self, kind: Kind, call: RegisterCall, error: Option<String>) {
        let action = Action::Register(RegisterOp { key: name(self.register), call });
        self.shared.recorder.record(
            self.process,
            kind,
            action,
            EventDetails { node: Some(&self.endpoint.node), error },
        );
    }
}

fn name(register: usize) -> String {
    DOCUMENTS[register].0.to_owned()
}

fn content(register: usize, value: u64) -> String {
    format!("{} # {value}\n", DOCUMENTS[register].1)
}

/// Returns the value of a register, or `None` if it is empty. Unparsable content maps to a value that no client writes.
fn value_of(document: &Document) -> Option<u64> {
    let value = document.content.split_once('#').and_then(|(_, comment)| comment.trim().parse().ok());
    (document.version > 0).then(|| value.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_a_register() {
        let document = |version, content: &str| Document { version, content: content.into() };
        assert_eq!(value_of(&document(0, "")), None);
        assert_eq!(value_of(&document(2, &content(0, 4_294_967_297))), Some(4_294_967_297));
        assert_eq!(value_of(&document(2, "x")), Some(u64::MAX));
    }
}
