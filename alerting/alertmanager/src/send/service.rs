//! The interface of integrations that use HTTP. Implementations build requests and interpret responses, and do not
//! send anything themselves.

use std::fmt;

use async_trait::async_trait;

use super::SendResult;
use super::renderer::Renderer;
use super::request::{Request, Response};

/// The protocol of an HTTP notification service, usually implemented by the integration's configuration type.
#[async_trait]
pub(super) trait Service: fmt::Debug + Send + Sync {
    /// Fetches the cloud credentials that the requests need, if any. This is called at the start of each attempt.
    async fn authenticate(&self) -> Result<(), SendResult> {
        Ok(())
    }

    /// Builds the requests for a message. They are sent in order until one is not accepted.
    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult>;

    /// Returns the maximum number of alerts that templates see, or 0 for no limit.
    fn alerts_max(&self) -> u64 {
        0
    }

    /// Interprets the response to one request. The default uses the status code.
    fn send_result(&self, response: &Response) -> SendResult {
        response.send_result()
    }

    /// Returns the next requests, or the final result of the attempt as `Err`. An empty list ends the attempt
    /// successfully.
    ///
    /// This is called at the start of an attempt, and again when all requests so far have a response or one was not
    /// accepted. Services whose requests depend on earlier responses override it.
    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        match responses.last() {
            None => self.requests(renderer),
            Some(response) => Err(self.send_result(response)),
        }
    }
}
