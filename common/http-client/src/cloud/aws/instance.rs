//! Reads the instance metadata service of EC2. As in AWS' own tools, version 2 is tried first, and version 1 if the
//! service issues no session token.

use http::{HeaderName, HeaderValue, Method, StatusCode};
use reqwest::Url;

use super::super::{CloudError, TokenRequest, secret_header};
use super::{CredentialChain, is_true};

const ISSUER: &str = "AWS metadata";
const DEFAULT_URL: &str = "http://169.254.169.254";
const TTL: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token-ttl-seconds");
const TOKEN: HeaderName = HeaderName::from_static("x-aws-ec2-metadata-token");

/// A session with the service.
pub(super) struct InstanceMetadata<'a> {
    chain: &'a CredentialChain,
    /// The session token, or the reason why version 1 is used.
    token: Result<HeaderValue, CloudError>,
}

impl CredentialChain {
    pub(super) fn is_metadata_disabled(&self) -> bool {
        self.clouds.variable("AWS_EC2_METADATA_DISABLED").eq_ignore_ascii_case("true")
    }

    pub(super) async fn instance_metadata(&self) -> Result<InstanceMetadata<'_>, CloudError> {
        if self.is_metadata_disabled() {
            return Err(CloudError::Credentials("AWS_EC2_METADATA_DISABLED is set".into()));
        }
        let url = self.metadata_url("/latest/api/token")?;
        let mut request = TokenRequest { method: Method::PUT, ..TokenRequest::get(&url).of_metadata() };
        request.headers.insert(TTL, HeaderValue::from_static("300"));
        let token = match self.near.request_token(ISSUER, request).await {
            Ok(token) => Ok(secret_header(&token)?),
            Err(error) if lacks_version_2(&error) && self.allows_version_1() => Err(error),
            Err(error) => return Err(error),
        };
        Ok(InstanceMetadata { chain: self, token })
    }

    fn allows_version_1(&self) -> bool {
        let fallback = self.clouds.variable("AWS_IMDSV1_FALLBACK");
        !is_true(self.clouds.variable("AWS_EC2_METADATA_V1_DISABLED")) && (fallback.is_empty() || is_true(fallback))
    }

    fn metadata_url(&self, path: &str) -> Result<Url, CloudError> {
        match self.clouds.first_variable(&["AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_METADATA_ENDPOINT"]) {
            "" => self.clouds.url(&format!("{DEFAULT_URL}{path}")),
            own => {
                Url::parse(&format!("{}{path}", own.trim_end_matches('/'))).map_err(|_| CloudError::Url(own.to_owned()))
            }
        }
    }
}

impl InstanceMetadata<'_> {
    pub(super) async fn get(&self, path: &str) -> Result<String, CloudError> {
        let url = self.chain.metadata_url(path)?;
        let mut request = TokenRequest::get(&url).of_metadata();
        request.headers.extend(self.token.iter().map(|token| (TOKEN, token.clone())));
        match (self.chain.near.request_token(ISSUER, request).await, &self.token) {
            (Err(CloudError::Rejected { status: StatusCode::UNAUTHORIZED, .. }), Err(error)) => {
                Err(CloudError::Credentials(format!(
                    "the service requires a session token, but issued none ({error}). A container gets one only if \
                     the instance has a hop limit (HttpPutResponseHopLimit) of at least 2"
                )))
            }
            (result, _) => result,
        }
    }
}

fn lacks_version_2(error: &CloudError) -> bool {
    match error {
        CloudError::Rejected { status, .. } => {
            matches!(*status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED)
        }
        // With a hop limit of 1, the response never reaches a container.
        CloudError::Request(_) => true,
        _ => false,
    }
}
