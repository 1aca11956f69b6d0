//! The keys with which a tenant overrides the `otlp` section of the configuration.

use pharos_config::server::{OtlpConfig, TranslationStrategy};

use super::Keys;

impl Keys {
    pub fn override_otlp(&self, config: &mut OtlpConfig) {
        let of_suffixes = self.otel_metric_suffixes_enabled.map(|is_enabled| {
            if is_enabled {
                TranslationStrategy::UnderscoreEscapingWithSuffixes
            } else {
                TranslationStrategy::UnderscoreEscapingWithoutSuffixes
            }
        });
        config.translation_strategy = self.otel_translation_strategy.or(of_suffixes).or(config.translation_strategy);

        if let Some(names) = &self.promote_otel_resource_attributes {
            let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
            config.promote_resource_attributes = names.map(str::to_owned).collect();
            config.promote_all_resource_attributes = false;
        }

        for (setting, own) in [
            (&mut config.keep_identifying_resource_attributes, self.otel_keep_identifying_resource_attributes),
            (&mut config.convert_histograms_to_nhcb, self.otel_convert_histograms_to_nhcb),
            (&mut config.promote_scope_metadata, self.otel_promote_scope_metadata),
            (&mut config.label_name_underscore_sanitization, self.otel_label_name_underscore_sanitization),
            (&mut config.label_name_preserve_multiple_underscores, self.otel_label_name_preserve_multiple_underscores),
        ] {
            *setting = own.unwrap_or(*setting);
        }
    }
}
