//! The `aws_sd_configs` key and the discovery keys of individual AWS services.

use std::path::Path;

use pharos_model::labels::quote;

use super::{check_interval, checks_with_http};
use crate::block::{Validate, block};
use crate::error::{Invalid, refuse};
use crate::http::HttpClientConfig;
use crate::remote_auth::SigV4Config;
use crate::scalar::{PromDuration, Secret, names};

const REFRESH_INTERVAL: PromDuration = PromDuration::from_secs(60);
const PORT: i64 = 80;

names! {
    /// The AWS service that an `aws_sd_configs` entry queries.
    pub enum AwsRole {
        Ec2 = "ec2",
        Ecs = "ecs",
        Elasticache = "elasticache",
        Lightsail = "lightsail",
        Mq = "mq",
        Msk = "msk",
        Rds = "rds",
    }
    bad = |text: &str| format!("unknown AWS SD role {}", quote(text));
}

block! {
    /// A filter on instances. An instance must match all filters.
    pub struct Filter {
        keys {
            name [always]: String,
            values [always]: Vec<String>,
        }
    }
}

block! {
    /// Discovery of any of the AWS services. The service-specific defaults are not applied in this section.
    pub struct AwsSdConfig {
        keys {
            role [always]: Option<AwsRole>,
            region: String,
            endpoint: String,
            access_key: String,
            secret_key: Secret,
            profile: String,
            role_arn: String,
            external_id: String,
            refresh_interval: PromDuration,
            port: i64,
        }
        inline {
            http: HttpClientConfig =
                HttpClientConfig { follow_redirects: false, enable_http2: false, ..HttpClientConfig::default() },
        }
        keys {
            filters: Vec<Filter>,
            clusters: Vec<String>,
        }
    }
}

impl Validate for Filter {}

impl Validate for AwsSdConfig {
    fn check(&mut self) -> Result<(), Invalid> {
        refuse(self.role.is_none(), "unknown AWS SD role \"\"")
    }

    fn set_directory(&mut self, dir: &Path) {
        self.http.set_directory(dir);
    }
}

block! {
    /// Discovery of EC2 instances.
    pub struct Ec2SdConfig {
        keys {
            endpoint [always]: String,
            region [always]: String,
            access_key: String,
            secret_key: Secret,
            profile: String,
            role_arn: String,
            external_id: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = PORT,
            filters [always]: Vec<Filter>,
        }
        inline { http: HttpClientConfig, }
    }
}

block! {
    /// Discovery of Lightsail instances.
    pub struct LightsailSdConfig {
        keys {
            endpoint [always]: String,
            region [always]: String,
            access_key: String,
            secret_key: Secret,
            profile: String,
            role_arn: String,
            external_id: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            port [always]: i64 = PORT,
        }
        inline { http: HttpClientConfig, }
    }
}

block! {
    /// Discovery of Amazon MQ brokers. It has no `port`, because the endpoints of a broker include theirs.
    pub struct MqSdConfig {
        keys {
            region [always]: String,
            endpoint [always]: String,
            access_key: String,
            secret_key: Secret,
            profile: String,
            role_arn: String,
            external_id: String,
            refresh_interval: PromDuration = REFRESH_INTERVAL,
            request_concurrency: i64 = 10,
        }
        inline { http: HttpClientConfig, }
    }
}

checks_with_http! {
    MqSdConfig |sd| {
        let got = sd.request_concurrency;
        refuse(got <= 0, format!("mq_sd: request_concurrency must be positive, got {got}"))?;
        check_interval(sd.refresh_interval)?;
    }
    Ec2SdConfig |sd| {
        let text = "EC2 SD configuration filter values cannot be empty";
        refuse(sd.filters.iter().any(|filter| filter.values.is_empty()), text)?;
        check_interval(sd.refresh_interval)?;
    }
    LightsailSdConfig |sd| {
        check_interval(sd.refresh_interval)?;
    }
}

/// Defines the sections of services whose targets are organized in clusters. They differ in the default number of
/// concurrent requests.
macro_rules! clustered {
    ($( $(#[$meta:meta])* $name:ident $service:literal $concurrency:literal { $($more:tt)* } )*) => {
        $(
            block! {
                $(#[$meta])*
                pub struct $name {
                    keys {
                        region [always]: String,
                        endpoint [always]: String,
                        access_key: String,
                        secret_key: Secret,
                        profile: String,
                        role_arn: String,
                        external_id: String,
                        clusters: Vec<String>,
                        port [always]: i64 = PORT,
                        refresh_interval: PromDuration = REFRESH_INTERVAL,
                        $($more)*
                        request_concurrency: i64 = $concurrency,
                    }
                    inline { http: HttpClientConfig, }
                }
            }

            checks_with_http! {
                $name |sd| {
                    let got = sd.request_concurrency;
                    refuse(got <= 0, format!(concat!($service, "_sd: request_concurrency must be positive, got {}"), got))?;
                    check_interval(sd.refresh_interval)?;
                }
            }
        )*
    };
}

clustered! {
    /// Discovery of ECS tasks.
    EcsSdConfig "ecs" 20 {}
    /// Discovery of ElastiCache caches.
    ElasticacheSdConfig "elasticache" 10 {}
    /// Discovery of MSK (Kafka) brokers.
    MskSdConfig "msk" 10 {}
    /// Discovery of RDS databases.
    RdsSdConfig "rds" 10 { filters [always]: Vec<Filter>, }
}

/// The targets to discover in AWS and the identity to use, in one form for all AWS discovery keys.
#[derive(Clone, Debug)]
pub struct AwsTargets {
    pub role: AwsRole,
    pub identity: SigV4Config,
    /// Overrides the default endpoint, unless empty.
    pub endpoint: String,
    pub port: i64,
    pub refresh_interval: PromDuration,
    pub http: HttpClientConfig,
    pub filters: Vec<Filter>,
    /// The clusters to query. Empty means all.
    pub clusters: Vec<String>,
    pub request_concurrency: i64,
}

/// A section that configures discovery in AWS.
pub trait AwsConfig: Clone + Send + 'static {
    const NAME: &'static str;

    fn targets(self) -> AwsTargets;
}

/// Implements `AwsConfig`. The brackets list the keys that only some of the sections have.
macro_rules! targets {
    ($( $config:ident $name:literal |$sd:ident| $role:expr => [$($key:ident),*]; )*) => {
        $(
            impl AwsConfig for $config {
                const NAME: &'static str = $name;

                fn targets(self) -> AwsTargets {
                    let $sd = self;
                    let role = $role;
                    let identity = SigV4Config {
                        region: $sd.region,
                        access_key: Secret::new($sd.access_key),
                        secret_key: $sd.secret_key,
                        profile: $sd.profile,
                        role_arn: $sd.role_arn,
                        external_id: $sd.external_id,
                        ..SigV4Config::default()
                    };
                    let endpoint = $sd.endpoint;
                    let refresh_interval = $sd.refresh_interval;
                    let http = $sd.http;
                    let targets = AwsTargets::new(role, identity);
                    AwsTargets { endpoint, refresh_interval, http, $( $key: $sd.$key, )* ..targets }.with_defaults()
                }
            }
        )*
    };
}

targets! {
    AwsSdConfig "aws" |sd| sd.role.expect("a configuration without a role is refused") => [port, filters, clusters];
    Ec2SdConfig "ec2" |sd| AwsRole::Ec2 => [port, filters];
    EcsSdConfig "ecs" |sd| AwsRole::Ecs => [port, clusters, request_concurrency];
    ElasticacheSdConfig "elasticache" |sd| AwsRole::Elasticache => [port, clusters, request_concurrency];
    LightsailSdConfig "lightsail" |sd| AwsRole::Lightsail => [port];
    MqSdConfig "mq" |sd| AwsRole::Mq => [request_concurrency];
    MskSdConfig "msk" |sd| AwsRole::Msk => [port, clusters, request_concurrency];
    RdsSdConfig "rds" |sd| AwsRole::Rds => [port, filters, clusters, request_concurrency];
}

impl AwsTargets {
    fn new(role: AwsRole, identity: SigV4Config) -> Self {
        Self {
            role,
            identity,
            endpoint: String::new(),
            port: PORT,
            refresh_interval: REFRESH_INTERVAL,
            http: HttpClientConfig::default(),
            filters: Vec::new(),
            clusters: Vec::new(),
            request_concurrency: if role == AwsRole::Ecs { 20 } else { 10 },
        }
    }

    /// Fills in the default port and refresh interval, which `aws_sd_configs` leaves unset.
    fn with_defaults(mut self) -> Self {
        if self.port == 0 {
            self.port = PORT;
        }
        if self.refresh_interval.0 == 0 {
            self.refresh_interval = REFRESH_INTERVAL;
        }
        self
    }
}
