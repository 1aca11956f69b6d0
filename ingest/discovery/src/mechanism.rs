//! The table of all discovery mechanisms. A new mechanism needs its own module and one line in this table.

use pharos_config::DiscoveryConfigs;

use super::discoverer::{Discoverer, DiscovererError, Reporter};
use super::{DiscoveryMetrics, DiscoveryOptions};

macro_rules! mechanisms {
    ($( $key:ident: $module:ident::$mechanism:ident, )*) => {
        /// The configuration of any mechanism. Jobs with equal configurations share one running mechanism.
        #[derive(Clone, PartialEq)]
        #[expect(clippy::enum_variant_names, reason = "they are named as the mechanisms")]
        pub(super) enum DiscovererConfig {
            $( $mechanism(Box<<super::$module::$mechanism as Discoverer>::Config>), )*
        }

        impl DiscovererConfig {
            /// Returns the mechanism configurations of a job, excluding its static targets.
            pub(super) fn all(config: &DiscoveryConfigs) -> Vec<Self> {
                let mut all = Vec::new();
                $( all.extend(config.$key.iter().cloned().map(|config| Self::$mechanism(Box::new(config)))); )*
                all
            }

            /// Creates the mechanism and returns a function that runs it.
            pub(super) fn start(
                &self,
                options: &DiscoveryOptions,
            ) -> Result<Box<dyn FnOnce(Reporter) -> Running + Send>, DiscovererError> {
                match self {
                    $( Self::$mechanism(config) => {
                        let mechanism = <super::$module::$mechanism as Discoverer>::new((**config).clone(), options)?;
                        Ok(Box::new(move |reporter| -> Running { Box::pin(mechanism.run(reporter)) }))
                    } )*
                }
            }
        }

        /// The names of all mechanisms, as used in metrics.
        pub(super) const NAMES: &[&str] = &[$( <super::$module::$mechanism as Discoverer>::NAME, )*];
        #[cfg(test)]
        pub(super) const KEYS: &[&str] = &[$( stringify!($key), )*];
    };
}

pub(super) type Running = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

mechanisms! {
    aws_sd_configs: aws::AnyAwsDiscovery,
    azure_sd_configs: azure::AzureDiscovery,
    consul_sd_configs: consul::ConsulDiscovery,
    digitalocean_sd_configs: hosters::DigitalOceanDiscovery,
    dns_sd_configs: dns::DnsDiscovery,
    docker_sd_configs: docker::DockerDiscovery,
    dockerswarm_sd_configs: docker::DockerSwarmDiscovery,
    ec2_sd_configs: aws::Ec2Discovery,
    ecs_sd_configs: aws::EcsDiscovery,
    elasticache_sd_configs: aws::ElasticacheDiscovery,
    eureka_sd_configs: eureka::EurekaDiscovery,
    file_sd_configs: file::FileDiscovery,
    gce_sd_configs: gce::GceDiscovery,
    hetzner_sd_configs: hosters::HetznerDiscovery,
    http_sd_configs: http::HttpDiscovery,
    ionos_sd_configs: hosters::IonosDiscovery,
    kubernetes_sd_configs: kubernetes::KubernetesDiscovery,
    kuma_sd_configs: kuma::KumaDiscovery,
    lightsail_sd_configs: aws::LightsailDiscovery,
    linode_sd_configs: hosters::LinodeDiscovery,
    marathon_sd_configs: marathon::MarathonDiscovery,
    mq_sd_configs: aws::MqDiscovery,
    msk_sd_configs: aws::MskDiscovery,
    nerve_sd_configs: zookeeper::NerveDiscovery,
    nomad_sd_configs: nomad::NomadDiscovery,
    oci_sd_configs: hosters::OciDiscovery,
    openstack_sd_configs: hosters::OpenStackDiscovery,
    outscale_sd_configs: hosters::OutscaleDiscovery,
    ovhcloud_sd_configs: hosters::OvhCloudDiscovery,
    puppetdb_sd_configs: puppetdb::PuppetDbDiscovery,
    rds_sd_configs: aws::RdsDiscovery,
    scaleway_sd_configs: hosters::ScalewayDiscovery,
    serverset_sd_configs: zookeeper::ServersetDiscovery,
    stackit_sd_configs: hosters::StackitDiscovery,
    triton_sd_configs: hosters::TritonDiscovery,
    uyuni_sd_configs: uyuni::UyuniDiscovery,
    vultr_sd_configs: hosters::VultrDiscovery,
}

/// Removes the metrics of a job that is no longer configured, if it has any.
pub(super) fn forget_job(metrics: &DiscoveryMetrics, job: &str) {
    NAMES.iter().for_each(|name| metrics.forget_refreshes(name, job));
}
