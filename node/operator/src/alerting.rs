//! Translates an `AlertmanagerConfig`. It is parsed on its own, so that it cannot invalidate the configuration that it
//! is merged into.

mod fragment;
mod receivers;
mod routing;

use std::collections::BTreeMap;

use pharos_alertmanager::config::{Config, Global};
use pharos_alertmanager::untrusted::{check_settings, check_sns};
use serde_json::{Value, json};

use crate::fields::{Keys, Translator, items, take_list, text};
use crate::policy::MatcherStrategy;
use crate::rejection::Rejection;
use crate::sources::Sources;
pub use fragment::Fragment;

/// The receiver of the root route that the parser needs. Those of objects have a slash in their names.
const ROOT: &str = "root";

/// Validates the object with placeholders, and then fills in the values of its Secrets.
pub(crate) fn fragment<'a>(
    translator: &mut Translator<'a>,
    spec: &Value,
    sources: &'a Sources,
) -> Result<Fragment, Rejection> {
    let mut keys = translator.convert("spec", spec, routing::SPEC)?;
    if keys.contains_key("route") && text(&spec["route"]["receiver"]).is_none() {
        return Err(Rejection::at("spec.route", "it needs a receiver"));
    }
    confine(translator, &mut keys);

    let receiver = |translator: &mut Translator<'_>, at: usize| {
        let converted =
            translator.convert(&format!("spec.receivers[{at}]"), &spec["receivers"][at], receivers::RECEIVER);
        converted.map(Value::from)
    };
    let blanks = (0..items(&spec["receivers"]).count()).map(|at| receiver(translator, at));
    let blanks = blanks.collect::<Result<Vec<_>, _>>()?;
    let config = parse(translator, keys, &blanks)?;

    let mut receivers = config.receivers.clone();
    let mut reader = translator.with_sources(sources);
    let mut unavailable = BTreeMap::new();
    for (at, (blank, parsed)) in blanks.iter().zip(&mut receivers).enumerate() {
        let filled = match (receiver(&mut reader, at), reader.missing.take()) {
            (Err(problem), _) | (_, Some(problem)) => Err(problem),
            (Ok(filled), None) if filled == *blank => continue,
            (Ok(filled), None) => parse(translator, Keys::new(), &[filled]).map_err(|_| Rejection::unusable_secret()),
        };
        match filled {
            Ok(mut alone) => *parsed = alone.receivers.remove(0),
            Err(problem) => drop(unavailable.insert(parsed.name.clone(), problem)),
        }
    }

    let untrusted_namespace = (!translator.is_trusted).then(|| translator.id.namespace.clone());
    Ok(Fragment { config, receivers, untrusted_namespace, unavailable, bytes: 0 })
}

/// Lets alerts continue past the object's route, and adds the namespace matchers that the strategy asks for.
fn confine(translator: &Translator<'_>, keys: &mut Keys) {
    let namespace = &translator.id.namespace;
    let is_confined = match translator.policy.matcher_strategy {
        MatcherStrategy::OnNamespace => true,
        MatcherStrategy::OnNamespaceExceptForAlertmanagerNamespace => *namespace != translator.policy.own_namespace,
        MatcherStrategy::None => false,
    };

    let add_matcher = |owner: &mut Keys, key: &str| {
        let mut matchers = take_list(owner, key);
        let own = routing::matcher("namespace", "=", namespace);
        if is_confined && (key == "matchers" || !matchers.contains(&own)) {
            matchers.push(own);
        }
        owner.insert(key.to_owned(), matchers.into());
    };

    if let Some(route) = keys.get_mut("route").and_then(Value::as_object_mut) {
        route.insert("continue".to_owned(), true.into());
        add_matcher(route, "matchers");
    }

    let mut rules = take_list(keys, "inhibit_rules");
    for rule in rules.iter_mut().filter_map(Value::as_object_mut) {
        add_matcher(rule, "source_matchers");
        add_matcher(rule, "target_matchers");
    }
    keys.insert("inhibit_rules".to_owned(), rules.into());
}

/// Parses the keys with the object's route below a root route.
fn parse(translator: &mut Translator<'_>, mut keys: Keys, receivers: &[Value]) -> Result<Config, Rejection> {
    let routes = Vec::from_iter(keys.remove("route"));
    keys.insert("route".to_owned(), json!({"receiver": ROOT, "routes": routes}));
    keys.insert("receivers".to_owned(), receivers.iter().cloned().chain([json!({"name": ROOT})]).collect());

    let policy = translator.policy;
    let text = format!("{:#}", Value::from(keys));
    translator.charge(text.len())?;

    let read = |global| Config::parse_part(&text, global, policy.grammar).map_err(|error| error.to_string());
    let read_untrusted = || {
        check_settings(&text)?;
        let config = read(without_credentials(&policy.alertmanager)).map_err(|error| {
            let is_inherited = read(policy.alertmanager.clone()).is_ok();
            if is_inherited {
                format!("{error}. Only trusted namespaces inherit the global credentials")
            } else {
                error
            }
        })?;
        check_sns(&config).map(|()| config)
    };

    let config = if translator.is_trusted { read(policy.alertmanager.clone()) } else { read_untrusted() };
    let mut config = config.map_err(|error| Rejection::of_parser("spec", &error))?;

    config.receivers.pop();
    config.route.routes.iter_mut().for_each(|route| route.is_separate = true);
    Ok(config)
}

/// An object chooses the servers of its receivers, so it could have inherited credentials sent to its author.
fn without_credentials(global: &Global) -> Global {
    Global {
        smtp_from: global.smtp_from.clone(),
        smtp_hello: global.smtp_hello.clone(),
        smtp_smarthost: global.smtp_smarthost.clone(),
        smtp_require_tls: global.smtp_require_tls,
        smtp_force_implicit_tls: global.smtp_force_implicit_tls,
        ..Global::default()
    }
}
