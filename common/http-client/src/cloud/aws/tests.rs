//! Tests of every credential source that AWS' tools support. One loopback server mocks all services.

use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use pharos_config::load::parse;
use pharos_fs::InMemory;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, respond};

use super::*;

const FILES: [(&str, &str); 5] = [
    ("/home/.aws/credentials", "# keys\n[default]\naws_access_key_id = DEFAULT\naws_secret_access_key = s\n"),
    (
        "/profiles/credentials",
        "[plain]\naws_access_key_id=PLAIN\naws_secret_access_key=s\n[empty]\n[incomplete]\naws_access_key_id=X\n",
    ),
    (
        "/profiles/config",
        "[profile role]\nrole_arn = arn:r\nsource_profile = plain\nregion = eu-north-1\n\
         [profile box]\nrole_arn = arn:r\ncredential_source = EcsContainer\n\
         [profile token]\nrole_arn = arn:t\nweb_identity_token_file = /token\n\
         [profile program]\ncredential_process = echo '{\"Version\": 1, \"AccessKeyId\": \"PROGRAM\", \"SecretAccessKey\": \"s\"}'\n\
         [profile broken]\ncredential_process = exit 3\n\
         [profile browser]\nsso_session = s\n[profile expired]\nsso_start_url = u\n\
         [profile beyond]\nrole_arn = arn:r\nsource_profile = browser\n\
         [profile a]\nrole_arn = r\nsource_profile = b\n[profile b]\nrole_arn = r\nsource_profile = a\n",
    ),
    ("/token", "web-token\n"),
    ("/container-token", "container-token\n"),
];
const PROFILES: [(&str, &str); 2] =
    [("AWS_SHARED_CREDENTIALS_FILE", "/profiles/credentials"), ("AWS_CONFIG_FILE", "/profiles/config")];

/// Starts a mock of AWS that encodes the requester in the ID of each key it issues.
async fn aws() -> TestServer {
    TestServer::start_reading(|request, body| {
        let header = |name: &str| request.headers.get(name).map_or("", |value| value.to_str().unwrap());
        let keys = |id: &str| {
            let text = format!(
                r#"{{"Code": "Success", "AccessKeyId": "{id}", "SecretAccessKey": "s", "Token": "t", "Expiration": "2026-01-01T01:00:00Z"}}"#
            );
            respond(200, "application/json", text)
        };
        let form = String::from_utf8_lossy(body);
        match (request.method.as_str(), request.uri.path()) {
            ("PUT", "/169.254.169.254/latest/api/token") => respond(200, "text/plain", "session"),
            (_, path) if path.starts_with("/169.254.169.254/") && header("x-aws-ec2-metadata-token") != "session" => {
                respond(401, "text/plain", "")
            }
            (_, "/169.254.169.254/latest/meta-data/iam/security-credentials/") => respond(200, "text/plain", "box\n"),
            (_, "/169.254.169.254/latest/meta-data/iam/security-credentials/box") => keys("MACHINE"),
            (_, "/169.254.169.254/latest/dynamic/instance-identity/document") => {
                respond(200, "text/plain", r#"{"region": "eu-west-9"}"#)
            }
            (_, "/169.254.170.2/own") => keys("CONTAINER"),
            (_, "/pod") => keys(&format!("POD {}", header("authorization"))),
            ("POST", path) if path.starts_with("/sts") => {
                let caller = header("authorization").split(['=', '/']).nth(1).unwrap_or("nobody");
                let id = format!("{form} as {caller}");
                let text = format!(
                    "<R><AccessKeyId>{id}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
                     <Expiration>2026-01-01T01:00:00Z</Expiration></R>"
                );
                respond(200, "text/xml", text)
            }
            _ => respond(404, "text/plain", "nothing here"),
        }
    })
    .await
}

struct Case {
    server: TestServer,
    clock: Arc<ManualClock>,
}

impl Case {
    async fn new() -> Self {
        // The clock starts at the beginning of 2026.
        Self { server: aws().await, clock: Arc::new(ManualClock::at(1_767_225_600_000)) }
    }

    fn signer(&self, identity: &str, variables: &[(&str, &str)]) -> Signer {
        let context = ClientContext {
            fs: Arc::new(InMemory::new(FILES)),
            clock: self.clock.clone(),
            proxies: Default::default(),
            user_agent: http::HeaderValue::from_static("Pharos/test"),
            servers: None,
        };
        let variable =
            |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
        let clouds = Clouds::at(self.server.url("/"), variable);
        let identity = parse(identity).unwrap().unwrap();
        Signer::new(identity, "ec2", HttpClientConfig::default(), clouds, context).unwrap()
    }

    async fn id(&self, identity: &str, variables: &[(&str, &str)]) -> String {
        let signer = self.signer(identity, variables);
        signer.chain.keys().await.map_or_else(|error| error.to_string(), |keys| keys.id)
    }
}

const ASSUMED: &str = "Action=AssumeRole&Version=2011-06-15&RoleArn=";

#[tokio::test]
async fn keys_are_looked_for_in_the_order_of_aws_tools() {
    let case = Case::new().await;
    let pod = case.server.url("/pod").to_string();
    let environment = [("AWS_ACCESS_KEY_ID", "VARIABLE"), ("AWS_SECRET_ACCESS_KEY", "s"), ("HOME", "/home")];
    for (identity, variables, expected) in [
        ("{access_key: CONFIGURED, secret_key: s}", &environment[..], "CONFIGURED"),
        ("{region: r}", &environment, "VARIABLE"),
        ("{region: r}", &environment[2..], "DEFAULT"),
        ("{region: r}", &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/own")], "CONTAINER"),
        (
            "{region: r}",
            &[
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &pod),
                ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "/container-token"),
            ],
            "POD container-token",
        ),
        (
            "{region: r}",
            &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://keys.example/")],
            "refusing to fetch AWS credentials without TLS from keys.example",
        ),
        ("{region: r}", &[], "MACHINE"),
        (
            "{region: r}",
            &[("AWS_EC2_METADATA_DISABLED", "true")],
            "no AWS credentials found in the configuration, the environment, a profile or the instance metadata: \
             AWS_EC2_METADATA_DISABLED is set",
        ),
    ] {
        assert_eq!(case.id(identity, variables).await, expected, "{identity} {variables:?}");
    }
}

#[tokio::test]
async fn roles_and_profiles_lead_to_keys() {
    let case = Case::new().await;
    let session = "&RoleSessionName=pharos";
    for (identity, expected) in [
        ("{profile: plain}", "PLAIN".to_owned()),
        ("{profile: role}", format!("{ASSUMED}arn%3Ar{session} as PLAIN")),
        ("{profile: box, region: r}", format!("{ASSUMED}arn%3Ar{session} as MACHINE")),
        (
            "{profile: token, region: r}",
            format!(
                "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3At{session}&WebIdentityToken=web-token as nobody"
            ),
        ),
        ("{profile: program}", "PROGRAM".to_owned()),
        (
            "{access_key: ME, secret_key: s, region: r, role_arn: x, external_id: e, session_name: mine, tags: {a: b}}",
            format!("{ASSUMED}x&RoleSessionName=mine&ExternalId=e&Tags.member.1.Key=a&Tags.member.1.Value=b as ME"),
        ),
        ("{profile: incomplete}", "AWS profile \"incomplete\" does not exist or has no credentials".to_owned()),
        ("{profile: a}", "AWS profile \"a\" has too long a chain of source profiles".to_owned()),
        ("{profile: broken}", "AWS profile \"broken\" has a credential_process that fails: exit status: 3".to_owned()),
    ] {
        assert_eq!(case.id(identity, &PROFILES).await, expected, "{identity}");
    }
    let region = |identity: &str, variables: &[(&str, &str)]| {
        let signer = case.signer(identity, variables);
        async move { signer.chain.region().await.unwrap() }
    };
    assert_eq!(region("{profile: role}", &PROFILES).await, "eu-north-1");
    assert_eq!(region("{profile: plain}", &[("AWS_DEFAULT_REGION", "sa-east-1")]).await, "sa-east-1");
    assert_eq!(region("{profile: plain}", &[]).await, "eu-west-9");
}

#[tokio::test]
async fn keys_of_single_sign_on_come_from_the_program_of_aws() {
    let case = Case::new().await;
    let stand_in = concat!(env!("CARGO_MANIFEST_DIR"), "/src/testdata/bin");
    let failed = "has single sign-on, and `aws configure export-credentials`";
    for (profile, path, expected) in [
        ("browser", stand_in, "SIGNED-IN".to_owned()),
        ("beyond", stand_in, format!("{ASSUMED}arn%3Ar&RoleSessionName=pharos as SIGNED-IN")),
        ("expired", stand_in, format!("AWS profile \"expired\" {failed} fails: exit status: 255: Token has expired")),
        (
            "browser",
            "/nowhere",
            format!("AWS profile \"browser\" {failed} does not start: No such file or directory (os error 2)"),
        ),
    ] {
        let variables = [PROFILES[0], PROFILES[1], ("PATH", path)];
        assert_eq!(case.id(&format!("{{profile: {profile}, region: r}}"), &variables).await, expected);
    }
}

#[tokio::test]
async fn keys_that_end_are_kept_until_shortly_before() {
    let case = Case::new().await;
    let signer = case.signer("{region: r}", &[]);
    let requests = || case.server.requests().len();
    signer.chain.keys().await.unwrap();
    let once = requests();
    signer.chain.keys().await.unwrap();
    assert_eq!(requests(), once);
    case.clock.advance(Duration::from_secs(55 * 60));
    signer.chain.keys().await.unwrap();
    assert_eq!(requests(), 2 * once);
    let mut headers = HeaderMap::new();
    signer.sign(&Method::GET, &case.server.url("/"), &mut headers, b"").await.unwrap();
    let authorization = headers[AUTHORIZATION].to_str().unwrap();
    assert!(authorization.contains("Credential=MACHINE/20260101/r/ec2/aws4_request"), "{authorization}");
    assert_eq!(headers["x-amz-security-token"], "t");
}

#[tokio::test]
async fn no_metadata_service_is_contacted_if_clouds_are_disabled() {
    let case = Case::new().await;
    let mut signer = case.signer("{region: r}", &[]);
    signer.chain.clouds = Clouds::default();
    let error = signer.chain.keys().await.unwrap_err().to_string();
    assert!(
        error.ends_with("access to cloud services is disabled, cannot use http://169.254.169.254/latest/api/token"),
        "{error}"
    );
}

#[tokio::test]
async fn keys_that_cannot_be_refreshed_are_used_until_they_expire() {
    let case = Case::new().await;
    let mut chain = case.signer("{region: r}", &[]).chain;
    chain.keys().await.unwrap();
    chain.clouds = Clouds::default();
    case.clock.advance(Duration::from_secs(59 * 60));
    assert_eq!(chain.keys().await.unwrap().id, "MACHINE");
    case.clock.advance(Duration::from_secs(60));
    chain.keys().await.unwrap_err();
}

#[tokio::test]
async fn the_endpoint_of_sts_can_be_set_but_needs_tls() {
    let case = Case::new().await;
    let identity = "{access_key: ME, secret_key: s, region: r, role_arn: x}";
    case.id(identity, &[("AWS_ENDPOINT_URL_STS", "https://sts.example/")]).await;
    assert_eq!(case.server.requests()[0].uri.path(), "/sts.example/");
    let refused = case.id(identity, &[("AWS_ENDPOINT_URL_STS", "http://sts.example/")]).await;
    assert_eq!(refused, "AWS_ENDPOINT_URL_STS must be an https URL, unless AWS_ALLOW_HTTP is true");
}

#[tokio::test]
async fn the_fips_endpoint_of_sts_is_used_on_request() {
    for (region, expected) in
        [("us-east-1", "/sts-fips.us-east-1.amazonaws.com/"), ("us-gov-west-1", "/sts.us-gov-west-1.amazonaws.com/")]
    {
        let case = Case::new().await;
        let identity = format!("{{access_key: ME, secret_key: s, region: {region}, role_arn: x}}");
        case.id(&identity, &[("AWS_USE_FIPS_ENDPOINT", "true")]).await;
        assert_eq!(case.server.requests()[0].uri.path(), expected);
    }
}
