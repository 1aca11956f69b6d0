//! Test nodes on an in-memory network. Their clock follows tokio's paused time, which advances only when all tasks are
//! idle.

use pharos_model::time::TimestampMs;
use tokio::time::Instant;

use super::*;
use crate::transport::memory::Memory;

impl Memory {
    pub(super) async fn node(
        &self,
        node: NodeId,
        book: &AddressBook,
        change: impl FnOnce(&mut NetworkOptions),
    ) -> TestNode {
        let memory = self.clone();
        TestNode::start_with(node, book, &format!("127.0.0.1:{}", node.0), move |setup| {
            setup.transport = Arc::new(memory);
            setup.clock = Arc::new(TokioClock(Instant::now()));
            change(setup);
        })
        .await
    }
}

#[derive(Debug)]
struct TokioClock(Instant);

impl Clock for TokioClock {
    fn now_ms(&self) -> TimestampMs {
        self.monotonic().as_millis() as TimestampMs
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
}
