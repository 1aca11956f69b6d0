//! A runner for PromQL test scripts, which use Prometheus' language for describing the expected results of expressions.
//!
//! A script's samples are loaded into memory, and its expressions run through the whole engine. Each instant evaluation
//! is also run in several variants that must give the same result (`variants`).

mod compare;
mod load;
mod run;
mod variants;

use std::time::Duration;

use pharos_model::histogram::classic::ClassicError;
use pharos_promql::ParserOptions;
use pharos_promql::script::Script;
pub use pharos_promql::script::ScriptError;

use crate::engine::EngineOptions;
use crate::error::QueryError;

/// The outcome of a script.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of evaluations that returned the expected result.
    pub passed: usize,
    pub total: usize,
    /// The evaluations that failed.
    pub failures: Vec<Failure>,
}

/// An evaluation that returned an unexpected result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The line of the command, starting at 1.
    pub line: usize,
    /// The expression, and the variant in which it was run, if any.
    pub eval: String,
    pub expected: String,
    pub got: String,
}

/// An error that stopped a script before its end.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Script(#[from] ScriptError),
    #[error("line {line}: classic histogram: {source}")]
    Classic { line: usize, source: ClassicError },
    #[error("engine: {0}")]
    Engine(#[from] QueryError),
}

/// Returns the engine options that Prometheus' scripts assume: all language features, delayed name removal and a low
/// sample limit.
pub fn engine_options() -> EngineOptions {
    EngineOptions {
        timeout: Duration::from_secs(100),
        max_samples: 10_000,
        parser: ParserOptions::ALL,
        delayed_name_removal: true,
        use_start_timestamps: true,
        subquery_step: Duration::from_secs(60),
        parallelism: 2,
        ..EngineOptions::default()
    }
}

/// Runs all commands of a script.
pub async fn run(text: &str, options: EngineOptions) -> Result<Report, RunError> {
    run_on(&run::Runner::new(options)?, text).await
}

async fn run_on(runner: &run::Runner, text: &str) -> Result<Report, RunError> {
    let script = Script::parse(text)?;
    let mut report = Report::default();
    for command in &script.commands {
        let Some(eval) = runner.prepare(command)? else { continue };
        report.total += 1;
        match runner.eval(eval).await {
            Ok(()) => report.passed += 1,
            Err(failure) => report.failures.push(failure),
        }
    }
    Ok(report)
}

#[cfg(test)]
mod tests;
