//! The Arrow Flight SQL service.
//!
//! It keeps no state: a ticket is the command itself, and the handle of a prepared statement is its text. Any node can
//! therefore serve any call, and a ticket grants nothing, because each call runs as its own caller.

mod metadata;
mod server_info;
mod session;

use arrow::array::RecordBatch;
use arrow_flight::encode::FlightDataEncoderBuilder;
use arrow_flight::error::FlightError;
use arrow_flight::flight_service_server::{FlightService, FlightServiceServer};
use arrow_flight::sql::{
    ActionCreatePreparedStatementRequest, ActionCreatePreparedStatementResult, Any, Command, ProstMessageExt,
};
use arrow_flight::{
    Action, ActionType, Criteria, Empty, FlightData, FlightDescriptor, FlightEndpoint, FlightInfo, HandshakeRequest,
    HandshakeResponse, PollInfo, PutResult, SchemaAsIpc, SchemaResult, Ticket,
};
use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use pharos_memory::MemoryError;
use prost::Message;
use tonic::codegen::{Body, Service, StdError};
use tonic::{Code, Request, Response, Status, Streaming};

use super::rows::SqlRows;
use crate::error::QueryError;

const PREPARE: &str = "CreatePreparedStatement";
const CLOSE: &str = "ClosePreparedStatement";

/// Starts a statement as the caller of a request, given its text and the maximum number of rows.
pub type StartSql = Box<dyn Fn(String, usize) -> BoxFuture<'static, Result<SqlRows, QueryError>> + Send + Sync>;

type Reply<T> = Result<Response<T>, Status>;
type Stream<T> = BoxStream<'static, Result<T, Status>>;

/// Serves one gRPC call, whose caller has been authorized.
pub async fn serve_flight<B>(start: StartSql, request: http::Request<B>) -> http::Response<tonic::body::Body>
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    let Ok(response) = FlightServiceServer::new(FlightSql { start }).call(request).await;
    response
}

struct FlightSql {
    start: StartSql,
}

impl FlightSql {
    async fn schema(&self, text: String) -> Result<SchemaResult, Status> {
        let mut rows = (self.start)(text, 0).await?;
        while rows.next().await?.is_some() {}
        SchemaResult::try_from(SchemaAsIpc::new(&rows.schema, &Default::default())).map_err(invalid)
    }
}

#[async_trait]
impl FlightService for FlightSql {
    type HandshakeStream = Stream<HandshakeResponse>;
    type ListFlightsStream = Stream<FlightInfo>;
    type DoGetStream = Stream<FlightData>;
    type DoPutStream = Stream<PutResult>;
    type DoExchangeStream = Stream<FlightData>;
    type DoActionStream = Stream<arrow_flight::Result>;
    type ListActionsStream = Stream<ActionType>;

    /// Returns no schema, because a metric can gain a label before the ticket is used.
    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Reply<FlightInfo> {
        let descriptor = request.into_inner();
        command(&descriptor.cmd)?;
        let endpoint = FlightEndpoint::new().with_ticket(Ticket::new(descriptor.cmd.clone()));
        Ok(Response::new(FlightInfo::new().with_endpoint(endpoint).with_descriptor(descriptor)))
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Reply<SchemaResult> {
        let text = statement(&command(&request.get_ref().cmd)?).ok_or_else(|| unsupported("GetSchema of metadata"))?;
        self.schema(text).await.map(Response::new)
    }

    async fn do_get(&self, request: Request<Ticket>) -> Reply<Self::DoGetStream> {
        let command = command(&request.get_ref().ticket)?;
        let encoder = FlightDataEncoderBuilder::new();
        let (encoder, batches) = match statement(&command) {
            Some(text) => {
                let rows = (self.start)(text, usize::MAX).await?;
                // These batches are small already. Their columns share one buffer, which the encoder would count for each.
                (
                    encoder.with_schema(rows.schema.clone()).with_max_flight_data_size(usize::MAX),
                    stream::try_unfold(rows, next_batch).boxed(),
                )
            }
            None => {
                let batch = metadata::respond(command, &self.start).await?;
                (encoder.with_schema(batch.schema()), stream::iter([Ok(batch)]).boxed())
            }
        };
        Ok(Response::new(encoder.build(batches).map_err(Status::from).boxed()))
    }

    async fn do_action(&self, request: Request<Action>) -> Reply<Self::DoActionStream> {
        let Action { r#type: kind, body } = request.into_inner();
        let result = match kind.as_str() {
            PREPARE => {
                let action_request =
                    Any::decode(body).map_err(invalid)?.unpack::<ActionCreatePreparedStatementRequest>();
                let text =
                    action_request.map_err(invalid)?.ok_or_else(|| invalid("the action has no statement"))?.query;
                let prepared = ActionCreatePreparedStatementResult {
                    dataset_schema: self.schema(text.clone()).await?.schema,
                    prepared_statement_handle: text.into(),
                    parameter_schema: Bytes::new(),
                };
                Some(arrow_flight::Result::new(prepared.as_any().encode_to_vec()))
            }
            CLOSE => None,
            session::SET_OPTIONS => Some(arrow_flight::Result::new(session::set_options(body).map_err(invalid)?)),
            session::CLOSE => Some(arrow_flight::Result::new(session::close())),
            other => return Err(unsupported(other)),
        };

        Ok(Response::new(stream::iter(result.map(Ok)).boxed()))
    }

    async fn list_actions(&self, _: Request<Empty>) -> Reply<Self::ListActionsStream> {
        let actions = [PREPARE, CLOSE, session::SET_OPTIONS, session::CLOSE]
            .map(|kind| ActionType { r#type: kind.to_owned(), description: String::new() });
        Ok(Response::new(stream::iter(actions.map(Ok)).boxed()))
    }

    /// The credentials are in a header, which the HTTP server has checked. It also adds the token to the response.
    async fn handshake(&self, _: Request<Streaming<HandshakeRequest>>) -> Reply<Self::HandshakeStream> {
        Ok(Response::new(stream::empty().boxed()))
    }

    async fn do_put(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoPutStream> {
        Err(Status::unimplemented("SQL is read-only, and statements take no parameters"))
    }

    async fn list_flights(&self, _: Request<Criteria>) -> Reply<Self::ListFlightsStream> {
        Err(unsupported("ListFlights"))
    }

    async fn poll_flight_info(&self, _: Request<FlightDescriptor>) -> Reply<PollInfo> {
        Err(unsupported("PollFlightInfo"))
    }

    async fn do_exchange(&self, _: Request<Streaming<FlightData>>) -> Reply<Self::DoExchangeStream> {
        Err(unsupported("DoExchange"))
    }
}

async fn next_batch(mut rows: SqlRows) -> Result<Option<(RecordBatch, SqlRows)>, FlightError> {
    Ok(rows.next().await.map_err(Status::from)?.map(|batch| (batch, rows)))
}

fn command(bytes: &[u8]) -> Result<Command, Status> {
    Command::try_from(Any::decode(bytes).map_err(invalid)?).map_err(invalid)
}

fn statement(command: &Command) -> Option<String> {
    match command {
        Command::CommandStatementQuery(it) => Some(it.query.clone()),
        Command::CommandPreparedStatementQuery(it) => {
            Some(String::from_utf8_lossy(&it.prepared_statement_handle).into())
        }
        _ => None,
    }
}

fn invalid(reason: impl ToString) -> Status {
    Status::invalid_argument(reason.to_string())
}

fn unsupported(what: &str) -> Status {
    Status::unimplemented(format!("{what} is not supported"))
}

impl From<QueryError> for Status {
    fn from(error: QueryError) -> Self {
        let code = match &error {
            QueryError::Parse(_) | QueryError::Execution(_) | QueryError::RemoteStore(_) => Code::InvalidArgument,
            QueryError::Timeout { .. } => Code::DeadlineExceeded,
            QueryError::Canceled { .. } => Code::Cancelled,
            QueryError::Internal(_) => Code::Internal,
            QueryError::Read(_)
            | QueryError::Unplaced(_)
            | QueryError::Worker { .. }
            | QueryError::UnreadableReplica { .. }
            | QueryError::SourceUnavailable(_)
            | QueryError::OutdatedLayout { .. }
            | QueryError::Overloaded { .. }
            | QueryError::Memory(MemoryError::Busy { .. }) => Code::Unavailable,
            QueryError::QueueFull { .. }
            | QueryError::TooManySamples { .. }
            | QueryError::FetchLimit(_)
            | QueryError::MemoryLimit { .. }
            | QueryError::Memory(MemoryError::TooMuch { .. }) => Code::ResourceExhausted,
        };

        Self::new(code, error.to_string())
    }
}
