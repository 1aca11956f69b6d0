//! Runs the manual's DuckDB, pandas and Spark examples on a node's data files, and checks that they read the same
//! floats as queries do.

use std::collections::BTreeSet;
use std::process::Command;

use pharos_test_skip::skip;

use super::sources::root;
use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, binary};
use crate::import::{CENTURY, found, import, kept_block};

/// Python code that prints the name, time and value in `rows`, skipping histograms and NaN.
const PRINT: &str = "
for name, ts, value in rows:
    if value is not None and value == value:
        print(name, ts, repr(float(value)))
";

/// Returns the Python block in the manual that contains `text`.
fn documented(text: &str) -> String {
    let page = std::fs::read_to_string(root().join("docs/manual/storage.md")).unwrap();
    let mut blocks = page.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.contains(text)).expect("the manual has it").to_owned()
}

fn reads_what_queries_do(module: &str, script: &str) {
    let python = std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let imported = Command::new(&python).args(["-c", &format!("import {module}")]).output();
    if !imported.is_ok_and(|output| output.status.success()) {
        return skip(&format!("{python} lacks the package {module}"));
    }
    let node = Node::start(NO_SCRAPES, &["--web.enable-admin-api", CENTURY]);
    assert!(import(&kept_block(), &node, &[]).status.success());
    for (flag, file) in [("--sql", "samples.sql"), ("--paths", "files.txt")] {
        let listed = binary().args(["store", "ls", "data", flag]).current_dir(&node.folder).output().unwrap();
        std::fs::write(node.folder.join(file), listed.stdout).unwrap();
    }
    let mut reader = Command::new(python);
    reader.args(["-c", &format!("{script}{PRINT}")]).current_dir(&node.folder);
    reader.env("SPARK_LOCAL_IP", "127.0.0.1");
    // The JVM's optimizing compiler costs more than it saves in so short a run.
    reader.env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1");
    reader.env("PYSPARK_SUBMIT_ARGS", "--master local[1] --conf spark.ui.enabled=false pyspark-shell");
    let output = reader.output().unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let sample = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [name, ts, value] => (name.to_owned(), ts.parse().unwrap(), value.parse::<f64>().unwrap().to_bits()),
        _ => panic!("{line}"),
    };
    let read: BTreeSet<(String, i64, u64)> = text(&output.stdout).lines().map(sample).collect();
    let mut expected = BTreeSet::new();
    for (name, samples) in found(&node) {
        let floats = samples.iter().filter(|(_, values)| values.len() == 1 && !values[0].is_nan());
        expected.extend(floats.map(|(ts, values)| (name.clone(), *ts, values[0].to_bits())));
    }
    assert!(expected.len() > 100, "{expected:?}");
    assert_eq!(read, expected);
}

#[test]
fn duckdb() {
    let script = "import duckdb\nsamples = duckdb.sql(open('samples.sql').read())\n";
    reads_what_queries_do(
        "duckdb",
        &format!("{script}rows = samples.select('name, epoch_ms(time), value').fetchall()"),
    );
}

#[test]
fn pandas() {
    let rows = "rows = zip(samples.name, samples.ts, samples.value)";
    reads_what_queries_do("pandas, pyarrow", &(documented("import pandas") + rows));
}

#[test]
fn spark() {
    reads_what_queries_do("pyspark", &(documented("from pyspark") + "rows = samples.collect()"));
}
