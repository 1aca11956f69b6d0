//! Finds the name of the user who runs the command.

/// Returns the user's name, or an empty string if the system does not know it.
pub(super) fn username() -> String {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let id = rustix::process::getuid().as_raw().to_string();
    // Users from a directory service are not in `/etc/passwd`.
    name_of(&id, &users).map(str::to_owned).or_else(|| std::env::var("USER").ok()).unwrap_or_default()
}

/// Returns the name of the user with this id. `users` has lines of the form `name:password:id:…`.
fn name_of<'u>(id: &str, users: &'u str) -> Option<&'u str> {
    let found = users.lines().find(|line| line.split(':').nth(2) == Some(id))?;
    found.split(':').next()
}

#[cfg(test)]
mod tests {
    use super::name_of;

    #[test]
    fn a_user_is_found_by_id() {
        let users = "root:x:0:0:root:/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!((name_of("1000", users), name_of("1", users)), (Some("ann"), None));
    }
}
