//! Wire encoding of the response to a bundle. It is one message, in which the batches of each fragment are in frames.

use std::future::ready;

use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::common::{DataFusionError, Result, exec_err};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};

use crate::batch::frames::{self, Framing};
use crate::distributed::bundle::{BUNDLE_BYTES_MAX, BundleResponse, BundleResults};
use crate::distributed::tracking::Changes;
use crate::distributed::trailer::Failure;
use crate::distributed::transport::{ByteStream, transport_error};
use crate::wire::{WireFormat, wire_enum};

/// Leaves room for the headers of the batches, and for the changes.
const RESPONSE_BYTES_MAX: usize = 4 * BUNDLE_BYTES_MAX;

enum Response {
    /// A skipped fragment has no bytes, and a declined one is `None`.
    Done {
        changes: Option<Changes>,
        fragments: Vec<Option<Bytes>>,
    },
    Failed(Failure),
}

wire_enum!(Response { 0 = Done { changes, fragments }, 1 = Failed(failure) });

pub(super) async fn write(response: BundleResponse) -> Result<ByteStream, String> {
    let response = match response.0 {
        Err(failure) => Response::Failed(failure),
        Ok(BundleResults { changes, batches }) => {
            let mut fragments = Vec::with_capacity(batches.len());
            for batches in batches {
                fragments.push(match batches {
                    Some(batches) => Some(encode(batches).await?),
                    None => None,
                });
            }
            Response::Done { changes, fragments }
        }
    };
    Ok(stream::once(ready(Ok(Bytes::from(response.to_bytes())))).boxed())
}

pub(super) async fn read(mut pieces: ByteStream) -> Result<BundleResponse> {
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.try_next().await.map_err(transport_error)? {
        if bytes.len() + piece.len() > RESPONSE_BYTES_MAX {
            return exec_err!("the response to a bundle exceeds {RESPONSE_BYTES_MAX} bytes");
        }
        bytes.extend_from_slice(&piece);
    }

    let response = Response::from_bytes(&bytes).map_err(|error| DataFusionError::External(Box::new(error)))?;
    let (changes, fragments) = match response {
        Response::Done { changes, fragments } => (changes, fragments),
        Response::Failed(failure) => return Ok(BundleResponse(Err(failure))),
    };

    let mut batches = Vec::with_capacity(fragments.len());
    for fragment in fragments {
        batches.push(match fragment {
            Some(bytes) => Some(decode(bytes).await?),
            None => None,
        });
    }
    Ok(BundleResponse(Ok(BundleResults { changes, batches })))
}

async fn encode(batches: Vec<RecordBatch>) -> Result<Bytes, String> {
    let Some(schema) = batches.first().map(RecordBatch::schema) else { return Ok(Bytes::new()) };
    let batches = stream::iter(batches.into_iter().map(Ok::<_, DataFusionError>));
    let pieces = frames::write(Box::pin(RecordBatchStreamAdapter::new(schema, batches)), Framing::Compressed).boxed();
    Ok(pieces.try_collect::<Vec<Bytes>>().await?.concat().into())
}

async fn decode(bytes: Bytes) -> Result<Vec<RecordBatch>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    frames::read(stream::once(ready(Ok(bytes))).boxed(), Framing::Compressed).boxed().try_collect().await
}
