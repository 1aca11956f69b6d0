//! Tests with data directories as they occur in practice: volumes that contain unreadable directories, and directories
//! owned by another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Stdio;

use pharos_test_skip::installed;

use crate::harness::{BINARY, NO_SCRAPES, Node, launched, now_ms};

/// Returns the command prefix that makes file permissions apply, because root would otherwise bypass them.
fn launcher(folder: &Path) -> Option<&'static [&'static str]> {
    match fs::metadata(folder).unwrap().uid() {
        0 if !installed("setpriv") => None,
        0 => Some(&["setpriv", "--bounding-set=-dac_override,-dac_read_search"]),
        _ => Some(&["env"]),
    }
}

#[test]
fn a_volume_with_a_folder_that_nobody_may_read_is_a_data_folder() {
    let own = tempfile::tempdir().unwrap();
    let Some(launcher) = launcher(own.path()) else { return };
    let lost = own.path().join("data/lost+found");
    fs::create_dir_all(&lost).unwrap();
    fs::set_permissions(&lost, Permissions::from_mode(0o000)).unwrap();
    let mut node = Node::start_by(launcher, own.path(), NO_SCRAPES, &[]);
    assert_eq!(node.write(&[(&[("__name__", "a")], &[(now_ms(), 1.0)])]).0, 204);
    assert_eq!(node.terminate(), 0);
    node.restart();
    assert_eq!(node.number("a", None), Some(1.0));
    fs::set_permissions(&lost, Permissions::from_mode(0o700)).unwrap();
}

#[test]
fn a_data_folder_of_somebody_else_ends_the_start_with_its_name() {
    let own = tempfile::tempdir().unwrap();
    let Some(launcher) = launcher(own.path()) else { return };
    let config = own.path().join("config.yml");
    let data = own.path().join("data");
    fs::write(&config, NO_SCRAPES).unwrap();
    fs::create_dir(&data).unwrap();
    fs::set_permissions(&data, Permissions::from_mode(0o500)).unwrap();
    let output = launched(launcher, Path::new(BINARY))
        .args(["server", "--web.listen-address=127.0.0.1:0"])
        .args([format!("--config.file={}", config.display()), format!("--storage.path={}", data.display())])
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr).to_lowercase();
    assert_eq!(output.status.code(), Some(1), "{log}");
    assert!(log.contains(&data.display().to_string().to_lowercase()) && log.contains("permission denied"), "{log}");
    assert!(!log.contains("panic") && !log.contains("backtrace"), "{log}");
}
