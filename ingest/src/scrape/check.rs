//! Validates the files that a configuration references, and the targets that are known without querying any service,
//! before the configuration is applied. The messages match those of `promtool check config`.

use pharos_config::discovery::{FileSdConfig, TargetGroup};
use pharos_config::error::Invalid;
use pharos_config::relabel::{self, RelabelConfig};
use pharos_config::{Loaded, NameValidation, ScrapeConfig};
use pharos_discovery::read_groups;
use pharos_fs::ConfigFiles;
use pharos_model::LabelSet;
use pharos_model::labels::quote;

use super::target::{discovered_labels, keep, make_target, targets_of};

/// Checks the referenced files and their targets. Fails if one is unusable, and otherwise returns warnings.
pub fn check_files(loaded: &Loaded, fs: &dyn ConfigFiles) -> Result<Vec<String>, Invalid> {
    let mut odd = Vec::new();
    for pattern in loaded.config.rule_files.iter().filter(|pattern| !pattern.contains('*')) {
        if glob(fs, pattern)?.is_empty() {
            return Err(Invalid::new(format!("{} does not point to an existing file", quote(pattern))));
        }
    }
    for job in &loaded.scrape_configs {
        let of = format!("scrape job {}", quote(&job.job_name));
        let found = target_files(&job.discovery.file_sd_configs, &of, fs, &mut odd)?;
        check_targets(&found, job)?;
        check_targets(&job.discovery.static_configs, job)?;
    }

    let validation = loaded.config.global.metric_name_validation_scheme.unwrap_or(NameValidation::Utf8);
    for manager in &loaded.config.alerting.alertmanagers {
        let found = target_files(&manager.discovery.file_sd_configs, "alertmanager config", fs, &mut odd)?;
        for target in found.iter().chain(&manager.discovery.static_configs).flat_map(TargetGroup::label_sets) {
            check_alertmanager(&target, &manager.relabel_configs, validation)?;
        }
    }
    Ok(odd)
}

fn glob(fs: &dyn ConfigFiles, pattern: &str) -> Result<Vec<std::path::PathBuf>, Invalid> {
    fs.glob(pattern).map_err(|error| Invalid::new(format!("{}: {error}", quote(pattern))))
}

fn target_files(
    configs: &[FileSdConfig],
    of: &str,
    fs: &dyn ConfigFiles,
    odd: &mut Vec<String>,
) -> Result<Vec<TargetGroup>, Invalid> {
    let mut groups = Vec::new();
    for pattern in configs.iter().flat_map(|config| &config.files) {
        let found = glob(fs, pattern)?;
        if found.is_empty() {
            odd.push(format!("file {} for file_sd in {of} does not exist", quote(pattern)));
        }
        for path in found {
            let problem = |error| Invalid::new(format!("checking SD file {}: {error}", quote(&path.to_string_lossy())));
            groups.extend(read_groups(fs, &path).map_err(problem)?);
        }
    }
    Ok(groups)
}

fn check_targets(groups: &[TargetGroup], job: &ScrapeConfig) -> Result<(), Invalid> {
    groups.iter().flat_map(|group| targets_of(group, job)).try_for_each(|made| made.map(drop))
}

fn check_alertmanager(target: &LabelSet, rules: &[RelabelConfig], validation: NameValidation) -> Result<(), Invalid> {
    let mut labels = target.to_builder();
    let is_kept = relabel::process(&mut labels, rules, validation);
    let address = labels.get("__address__").unwrap_or_default();
    if is_kept && (address.is_empty() || address.contains('/')) {
        return Err(Invalid::new(format!("{} is not a valid hostname of an Alertmanager", quote(address))));
    }
    Ok(())
}

/// A discovered address before and after relabelling.
#[derive(Clone, Debug, PartialEq)]
pub struct Relabelled {
    pub discovered: LabelSet,
    /// The labels after relabelling. Empty if the target is dropped or invalid.
    pub labels: LabelSet,
    pub error: Option<Invalid>,
}

/// Relabels the targets of a group according to a job, and returns the distinct results.
pub fn relabelled(group: &TargetGroup, job: &ScrapeConfig) -> Vec<Relabelled> {
    let mut all: Vec<Relabelled> = Vec::new();
    for found in group.label_sets() {
        let discovered = discovered_labels(&found, job);
        let kept = keep(&discovered, job);
        let error = kept.as_ref().and_then(|kept| make_target(discovered.clone(), kept, false, job).endpoint.err());
        let labels = kept.filter(|_| error.is_none()).unwrap_or_else(LabelSet::empty);
        let new = Relabelled { discovered, labels, error };
        if !all.contains(&new) {
            all.push(new);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pharos_config::load;
    use pharos_fs::InMemory;

    use super::*;

    fn check(job: &str) -> Result<Vec<String>, String> {
        let fs = InMemory::new([
            ("/p/prometheus.yml", format!("rule_files: ['r/*.yml']\nscrape_configs:\n- job_name: a\n  {job}\n")),
            ("/p/good.json", r#"[{"targets": ["a:1"]}]"#.to_owned()),
            ("/p/bad.json", r#"[{"targets": "a:1"}]"#.to_owned()),
            ("/p/url.yml", "- targets: [http://a/x]".to_owned()),
        ]);
        let loaded = load(Path::new("/p/prometheus.yml"), &fs, &|_| None).unwrap();
        check_files(&loaded, &fs).map_err(|error| error.to_string())
    }

    #[test]
    fn target_files_are_read_and_missing_ones_said() {
        assert_eq!(check("file_sd_configs: [{files: [good.json]}]"), Ok(Vec::new()));
        let odd = "file \"/p/no.yml\" for file_sd in scrape job \"a\" does not exist";
        assert_eq!(check("file_sd_configs: [{files: [no.yml]}]"), Ok(vec![odd.to_owned()]));
        let error = check("file_sd_configs: [{files: [bad.json]}]").unwrap_err();
        assert!(error.starts_with("checking SD file \"/p/bad.json\": ") && error.contains("line 1"), "{error}");
    }

    #[test]
    fn targets_that_cannot_be_are_refused() {
        let error = check("file_sd_configs: [{files: [url.yml]}]").unwrap_err();
        assert!(error.ends_with("\"http://a/x\" is not a valid hostname"), "{error}");
        let relabelled =
            "static_configs: [{targets: [a]}]\n  relabel_configs: [{target_label: __address__, replacement: ''}]";
        let error = check(relabelled).unwrap_err();
        assert!(error.ends_with("no address"), "{error}");
    }

    #[test]
    fn addresses_are_shown_before_and_after_relabelling() {
        let rules = "- {source_labels: [__address__], regex: b, action: drop}\n  \
                     - {source_labels: [__address__], regex: c, target_label: __address__, replacement: ''}";
        let fs =
            InMemory::new([("/p.yml", format!("scrape_configs:\n- job_name: j\n  relabel_configs:\n  {rules}\n"))]);
        let loaded = load(Path::new("/p.yml"), &fs, &|_| None).unwrap();
        let targets = ["a", "b", "c", "a"].map(str::to_owned).to_vec();
        let all = relabelled(&TargetGroup { targets, ..TargetGroup::default() }, &loaded.scrape_configs[0]);
        let shown = |one: &Relabelled| {
            let error = one.error.as_ref().map_or(String::new(), ToString::to_string);
            format!("{} {} {error}", one.discovered.get_or_empty("__address__"), one.labels.get_or_empty("instance"))
        };
        assert_eq!(all.iter().map(shown).collect::<Vec<_>>(), ["a a ", "b  ", "c  no address"]);
    }

    #[test]
    fn a_rule_file_that_is_named_has_to_exist() {
        let fs = InMemory::new([("/p.yml", "rule_files: [gone.yml]")]);
        let loaded = load(Path::new("/p.yml"), &fs, &|_| None).unwrap();
        let error = check_files(&loaded, &fs).unwrap_err();
        assert_eq!(error.to_string(), "\"/gone.yml\" does not point to an existing file");
    }
}
