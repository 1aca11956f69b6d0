//! Checks that `commands.md` lists every command of the binary.

use std::process::Command;

use crate::page;

/// Returns the subcommands in the help of a command.
fn subcommands(command: &[&str]) -> Vec<String> {
    let output = Command::new(env!("CARGO_BIN_EXE_pharos")).args(command).arg("--help").output().unwrap();
    let help = String::from_utf8(output.stdout).unwrap();
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty() && *name != "help").map(str::to_owned).collect()
}

#[test]
fn every_command_has_a_row() {
    let page = page::read("commands.md");
    let cells: Vec<&str> = page.lines().filter_map(|line| line.split('|').nth(1)).collect();
    let commands = subcommands(&[]);
    assert!(commands.len() > 10, "this test reads the help wrongly: {commands:?}");
    for command in commands {
        let names = [format!("`pharos {command}`"), format!("`pharos {command} ")];
        let rows: String = cells.iter().copied().filter(|cell| names.iter().any(|name| cell.contains(name))).collect();
        assert!(!rows.is_empty(), "docs/manual/commands.md lacks pharos {command}");
        for subcommand in subcommands(&[&command]) {
            let is_listed = rows.split([' ', '`']).any(|word| word == subcommand);
            assert!(is_listed, "docs/manual/commands.md lacks pharos {command} {subcommand}");
        }
    }
}
