//! Runs the tests in `tests/sql`, which compare SQL with DuckDB and use the ADBC client.

use std::process::Command;

use pharos_test_skip::skip;

use crate::harness::BINARY;

const PACKAGES: &str = "adbc_driver_flightsql, cramjam, duckdb, pyarrow, pytest";

#[test]
fn sql_works_with_real_clients() {
    let python = std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let imported = Command::new(&python).args(["-c", &format!("import {PACKAGES}")]).output();
    if !imported.is_ok_and(|output| output.status.success()) {
        return skip(&format!("{python} lacks one of the packages {PACKAGES}"));
    }
    let mut pytest = Command::new(python);
    pytest.args(["-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "tests/sql"]);
    let output = pytest.current_dir(env!("CARGO_MANIFEST_DIR")).env("PHAROS", BINARY).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
