//! What a kind of integration that is notified over HTTP has to say: pure functions of a message and of answers.

use std::fmt;

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, Response};

/// A service that receivers use, as the configuration describes it.
pub(super) trait Service: fmt::Debug + Send + Sync {
    /// The requests for a message. They are made one after the other, until one is not accepted.
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult>;

    /// So many alerts are all that templates see; 0 for no limit.
    fn alerts_max(&self) -> u64 {
        0
    }

    /// What the answer to one of them means. Most services say it by the status.
    fn send_result(&self, response: &Response) -> SendResult {
        response.send_result()
    }

    /// Asked at the beginning and whenever there is an answer to all requests so far, or one was not accepted: further requests, or the end
    /// of the attempt. None at all is a success. A service whose requests depend on answers has its own.
    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        match responses.last() {
            None => self.requests(renderer),
            Some(response) => Err(self.send_result(response)),
        }
    }
}
