//! Tests of how buckets get their credentials. One loopback server mocks the store and all credential services.

use pharos_test_server::TestServer;
use serde_json::json;
use tempfile::TempDir;

use super::clouds::build_response;
use super::*;

const FAR_FUTURE: &str = "2200-01-01T00:00:00Z";

fn issued(id: &str, expiration: &str) -> String {
    json!({"AccessKeyId": id, "SecretAccessKey": "s", "Token": "t", "Expiration": expiration}).to_string()
}

struct Cloud {
    server: TestServer,
    folder: TempDir,
}

impl Cloud {
    async fn start() -> Self {
        let server = TestServer::start_reading(|request, body| {
            let authorization = request.headers.get("authorization").map_or("", |value| value.to_str().unwrap());
            let form = String::from_utf8_lossy(body);
            let text = match request.uri.path() {
                "/container" => issued(&format!("CONTAINER-{authorization}"), FAR_FUTURE),
                "/latest/api/token" | "/latest/meta-data/iam/security-credentials/" => "role".to_owned(),
                "/latest/meta-data/iam/security-credentials/role" => issued("INSTANCE", FAR_FUTURE),
                "/sts" => format!(
                    "<AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
                     <Expiration>{FAR_FUTURE}</Expiration>"
                ),
                "/oidc" => json!({"id_token": "outside"}).to_string(),
                "/exchange" if form.ends_with("&subject_token=outside") => {
                    json!({"access_token": "federated", "expires_in": 3600}).to_string()
                }
                "/impersonate" if authorization == "Bearer federated" => json!({"accessToken": "account"}).to_string(),
                _ => String::new(),
            };
            build_response(200, text.into())
        });
        Self { server: server.await, folder: tempfile::tempdir().unwrap() }
    }

    fn url(&self, path: &str) -> String {
        self.server.url(path).to_string()
    }

    /// Writes a file and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Opens an S3 bucket for which every AWS service, including the instance metadata, is the mock.
    fn s3(&self, variables: &[(&str, &str)]) -> Bucket {
        let root = self.url("/");
        let sts = self.url("/sts");
        let mocks = [
            ("AWS_ENDPOINT_URL", &*root),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &*root),
            ("AWS_ENDPOINT_URL_STS", &*sts),
        ];
        let environment = mocks.iter().chain(variables).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Bucket::open("s3://bucket", environment, Arc::new(Disk), metrics()).unwrap()
    }

    /// Reads an object and returns the access key ID that signed the request.
    async fn signer(&self, bucket: &Bucket) -> String {
        bucket.get("a").await.unwrap();
        self.server.last_header("authorization").split(['=', '/']).nth(1).unwrap().to_owned()
    }
}

#[tokio::test]
async fn s3_uses_every_source_of_the_aws_chain() {
    let cloud = Cloud::start().await;
    let container = cloud.url("/container");
    let token = cloud.file("token", "web");
    let config = cloud.file(
        "config",
        "[default]\naws_access_key_id = PROFILE\naws_secret_access_key = s\n\
         [profile work]\nrole_arn = arn:r\nsource_profile = default\nregion = eu-central-1\n",
    );
    let container = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*container);
    for (variables, expected) in [
        (&KEYS[..], "k"),
        (&[("AWS_ROLE_ARN", "arn:r"), ("AWS_WEB_IDENTITY_TOKEN_FILE", &token)], "ROLE"),
        (&[("AWS_CONFIG_FILE", &config)], "PROFILE"),
        (&[container], "CONTAINER-"),
        (&[container, ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "x")], "CONTAINER-x"),
        (&[], "INSTANCE"),
        (&[("AWS_CONFIG_FILE", &config), ("AWS_PROFILE", "work")], "ROLE"),
    ] {
        assert_eq!(cloud.signer(&cloud.s3(variables)).await, expected, "{variables:?}");
    }
    assert!(cloud.server.last_header("authorization").contains("/eu-central-1/s3/"));
    assert_eq!(cloud.server.last_header("x-amz-security-token"), "t");
}

#[tokio::test]
async fn a_credential_process_runs_again_only_when_its_keys_expire() {
    let cloud = Cloud::start().await;
    let keys = cloud.file("keys", &issued("EXPIRED", "2020-01-01T00:00:00Z"));
    let config = cloud.file("config", &format!("[default]\ncredential_process = cat {keys}\n"));
    let bucket = cloud.s3(&[("AWS_CONFIG_FILE", &config)]);
    assert_eq!(cloud.signer(&bucket).await, "EXPIRED");
    cloud.file("keys", r#"{"AccessKeyId": "LASTING", "SecretAccessKey": "s"}"#);
    assert_eq!(cloud.signer(&bucket).await, "LASTING");
    cloud.file("keys", &issued("UNUSED", FAR_FUTURE));
    assert_eq!(cloud.signer(&bucket).await, "LASTING");
}

#[test]
fn an_environment_without_usable_aws_credentials_is_rejected_at_once() {
    for (variables, expected) in [
        (&[][..], "no credentials: AWS_EC2_METADATA_DISABLED is set"),
        (&KEYS[..1], "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together"),
        (&[("AWS_PROFILE", "wrok")], "AWS_PROFILE names `wrok`"),
    ] {
        let error = with_causes(&open("s3://bucket", variables).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
    open("s3://bucket", &[("AWS_SKIP_SIGNATURE", "true")]).unwrap();
}

#[tokio::test]
async fn google_accepts_workload_identity_federation() {
    let cloud = Cloud::start().await;
    let from_url =
        json!({"url": cloud.url("/oidc"), "format": {"type": "json", "subject_token_field_name": "id_token"}});
    for (source, impersonation_url, expected) in [
        (json!({"file": cloud.file("token", "outside\n")}), None, "Bearer federated"),
        (from_url, Some(cloud.url("/impersonate")), "Bearer account"),
    ] {
        let account = json!({
            "type": "external_account",
            "audience": "pool",
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
            "token_url": cloud.url("/exchange"),
            "service_account_impersonation_url": impersonation_url,
            "credential_source": source,
        });
        let file = cloud.file("account.json", &account.to_string());
        let address = cloud.server.address;
        let variables = [
            ("GOOGLE_APPLICATION_CREDENTIALS", &*file),
            ("GOOGLE_BASE_URL", &format!("http://{address}")),
            ("GCE_METADATA_HOST", &address.to_string()),
            ("GOOGLE_ALLOW_HTTP", "true"),
        ];
        open("gs://bucket", &variables).unwrap().get("a").await.unwrap();
        assert_eq!(cloud.server.last_header("authorization"), expected);
    }
}
