//! Service discovery for AWS. `aws_sd_configs` selects any of the services by role, and each service also has its own
//! configuration key.

mod ec2;
mod ecs;
mod elasticache;
mod lightsail;
mod mq;
mod msk;
mod names;
mod rds;
mod service;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::time::Duration;

use pharos_config::TargetGroup;
use pharos_config::discovery::{
    AwsConfig, AwsRole, AwsSdConfig, AwsTargets, Ec2SdConfig, EcsSdConfig, ElasticacheSdConfig, LightsailSdConfig,
    MqSdConfig, MskSdConfig, RdsSdConfig,
};

use super::DiscoveryOptions;
use super::discoverer::{DiscovererError, Poll, RefreshError};
use super::labels::group;
use ec2::Instances;
use ecs::Tasks;
use service::{Protocol, Service};

pub(super) type AnyAwsDiscovery = AwsDiscovery<AwsSdConfig>;
pub(super) type Ec2Discovery = AwsDiscovery<Ec2SdConfig>;
pub(super) type EcsDiscovery = AwsDiscovery<EcsSdConfig>;
pub(super) type ElasticacheDiscovery = AwsDiscovery<ElasticacheSdConfig>;
pub(super) type LightsailDiscovery = AwsDiscovery<LightsailSdConfig>;
pub(super) type MqDiscovery = AwsDiscovery<MqSdConfig>;
pub(super) type MskDiscovery = AwsDiscovery<MskSdConfig>;
pub(super) type RdsDiscovery = AwsDiscovery<RdsSdConfig>;

pub(super) struct AwsDiscovery<C> {
    targets: AwsTargets,
    role: Role,
    configured: PhantomData<C>,
}

enum Role {
    Ec2(Instances),
    Ecs(Tasks),
    Elasticache(Service),
    Lightsail(Service),
    Mq(Service),
    Msk(Service),
    Rds(Service),
}

impl<C: AwsConfig> Poll for AwsDiscovery<C> {
    type Config = C;
    const NAME: &'static str = C::NAME;

    fn new(config: C, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let targets = config.targets();
        let service = |name, protocol| Service::new(&targets, &targets.endpoint, name, protocol, options);
        let role = match targets.role {
            AwsRole::Ec2 => Role::Ec2(Instances::new(service("ec2", ec2::PROTOCOL)?)),
            AwsRole::Ecs => Role::Ecs(Tasks {
                ecs: service("ecs", Protocol::Json("AmazonEC2ContainerServiceV20141113"))?,
                ec2: Service::new(&targets, "", "ec2", ec2::PROTOCOL, options)?.into(),
            }),
            AwsRole::Elasticache => Role::Elasticache(service("elasticache", Protocol::Query("2015-02-02"))?),
            AwsRole::Lightsail => Role::Lightsail(service("lightsail", Protocol::Json("Lightsail_20161128"))?),
            AwsRole::Mq => Role::Mq(service("mq", Protocol::Rest)?),
            AwsRole::Msk => Role::Msk(service("kafka", Protocol::Rest)?),
            AwsRole::Rds => Role::Rds(service("rds", Protocol::Query("2014-10-31"))?),
        };
        Ok(Self { targets, role, configured: PhantomData })
    }

    async fn refresh(&mut self) -> Result<Vec<TargetGroup>, RefreshError> {
        let wanted = &self.targets;
        let found = match &mut self.role {
            Role::Ec2(instances) => instances.targets(wanted).await?,
            Role::Ecs(tasks) => tasks.targets(wanted).await?,
            Role::Elasticache(service) => elasticache::targets(service, wanted).await?,
            Role::Lightsail(service) => lightsail::targets(service, wanted).await?,
            Role::Mq(service) => mq::targets(service).await?,
            Role::Msk(service) => msk::targets(service, wanted).await?,
            Role::Rds(service) => rds::targets(service, wanted).await?,
        };
        Ok(vec![group(C::NAME, found)])
    }

    fn interval(&self) -> Duration {
        self.targets.refresh_interval.as_std()
    }
}
