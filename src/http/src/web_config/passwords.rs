//! Verifies passwords against bcrypt hashes, which are deliberately slow, and caches the results.
//!
//! Invariants:
//! - The correct password of each configured user is cached separately from wrong passwords, so wrong passwords can
//!   neither exhaust memory nor evict a correct one.
//! - The cache holds keyed digests, never the passwords themselves.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_config::Secret;
use ring::hmac;
use tokio::sync::Semaphore;

/// Maximum number of concurrent bcrypt computations. More would starve the rest of the process of CPU.
const CHECKS_MAX: usize = 1;
/// Maximum number of requests that wait for a check. Further requests get a retryable error.
pub(super) const CHECKS_WAITING_MAX: usize = 100;
/// Number of wrong passwords that are cached, for clients that keep retrying with the same one.
const WRONG_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Passwords {
    key: hmac::Key,
    /// The digest of each user's correct password.
    right: Mutex<HashMap<String, hmac::Tag>>,
    /// The digests of wrong passwords, newest last.
    wrong: Mutex<VecDeque<hmac::Tag>>,
    checks: Arc<Semaphore>,
    waiting: Semaphore,
}

/// The error when too many password checks are queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Busy;

impl Passwords {
    /// Creates an empty cache. `secret` must be random.
    pub(super) fn new(secret: [u8; 32]) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &secret),
            right: Mutex::default(),
            wrong: Mutex::default(),
            checks: Arc::new(Semaphore::new(CHECKS_MAX)),
            waiting: Semaphore::new(CHECKS_WAITING_MAX),
        }
    }

    /// Returns whether `password` is the user's password. The check takes equally long for a user that does not exist.
    pub(super) async fn is_right(
        &self,
        users: &BTreeMap<String, Secret>,
        user: &str,
        password: &[u8],
    ) -> Result<bool, Busy> {
        let hash = users.get(user);
        // For an unknown user, compare against another user's hash to keep the timing the same.
        let Some(compared) = hash.or_else(|| users.values().next()).cloned() else { return Ok(false) };

        let digest = hmac::sign(&self.key, &message(user, &compared, password));
        if let Some(verdict) = self.remembered(user, &digest) {
            return Ok(verdict);
        }

        let _waiting = self.waiting.try_acquire().map_err(|_| Busy)?;
        let check = Arc::clone(&self.checks).acquire_owned().await.map_err(|_| Busy)?;
        // A concurrent request may have checked the same password in the meantime, because one page load sends many
        // requests.
        if let Some(verdict) = self.remembered(user, &digest) {
            return Ok(verdict);
        }

        let given = password.to_vec();
        let checked = tokio::task::spawn_blocking(move || {
            // The blocking task holds the permit, because it keeps running if the client disconnects.
            let _check = check;
            bcrypt::verify(&given, compared.expose())
        });
        let is_right = matches!(checked.await, Ok(Ok(true))) && hash.is_some();

        self.remember(users, user, digest, is_right);
        Ok(is_right)
    }

    fn remembered(&self, user: &str, digest: &hmac::Tag) -> Option<bool> {
        if self.right.lock().get(user).is_some_and(|known| known.as_ref() == digest.as_ref()) {
            return Some(true);
        }
        self.wrong.lock().iter().any(|known| known.as_ref() == digest.as_ref()).then_some(false)
    }

    fn remember(&self, users: &BTreeMap<String, Secret>, user: &str, digest: hmac::Tag, is_right: bool) {
        if is_right {
            let mut right = self.right.lock();
            right.retain(|known, _| users.contains_key(known));
            right.insert(user.to_owned(), digest);
        } else {
            let mut wrong = self.wrong.lock();
            if wrong.len() == WRONG_MAX {
                wrong.pop_front();
            }
            wrong.push_back(digest);
        }
    }
}

/// Returns the message to sign. The encoding is unambiguous, because a hash contains no zero byte and the user name is
/// preceded by its length.
fn message(user: &str, hash: &Secret, password: &[u8]) -> Vec<u8> {
    [hash.expose().as_bytes(), b"\0", &user.len().to_le_bytes(), user.as_bytes(), password].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(all: &[(&str, &str)]) -> BTreeMap<String, Secret> {
        all.iter()
            .map(|(user, password)| ((*user).to_owned(), Secret::new(bcrypt::hash(password, 4).unwrap())))
            .collect()
    }

    #[tokio::test]
    async fn only_the_own_password_is_right() {
        let passwords = Passwords::new([7; 32]);
        let all = users(&[("ann", "one"), ("bob", "two")]);
        // Check twice, because the second result may come from the cache.
        for _ in 0..2 {
            for (user, password, right) in [
                ("ann", "one", true),
                ("ann", "two", false),
                ("bob", "one", false),
                ("eve", "one", false),
                ("", "", false),
            ] {
                assert_eq!(passwords.is_right(&all, user, password.as_bytes()).await, Ok(right), "{user} {password}");
            }
        }
        assert_eq!((passwords.right.lock().len(), passwords.wrong.lock().len()), (1, 4));
    }

    #[tokio::test]
    async fn wrong_passwords_push_out_one_another_alone() {
        let passwords = Passwords::new([7; 32]);
        let all = users(&[("ann", "one")]);
        assert_eq!(passwords.is_right(&all, "ann", b"one").await, Ok(true));
        for guess in 0..=WRONG_MAX {
            assert_eq!(passwords.is_right(&all, "ann", guess.to_string().as_bytes()).await, Ok(false));
        }
        assert_eq!(passwords.wrong.lock().len(), WRONG_MAX);
        let _all_taken = passwords.waiting.try_acquire_many(CHECKS_WAITING_MAX as u32).unwrap();
        let responses = [b"one".as_slice(), b"1", b"0"].map(|password| passwords.is_right(&all, "ann", password));
        assert_eq!(futures::future::join_all(responses).await, [Ok(true), Ok(false), Err(Busy)]);
    }

    #[tokio::test]
    async fn a_changed_hash_ends_the_old_password() {
        let passwords = Passwords::new([7; 32]);
        assert_eq!(passwords.is_right(&users(&[("ann", "old")]), "ann", b"old").await, Ok(true));
        let changed = users(&[("ann", "new")]);
        assert_eq!(passwords.is_right(&changed, "ann", b"old").await, Ok(false));
        assert_eq!(passwords.is_right(&changed, "ann", b"new").await, Ok(true));
        assert_eq!(passwords.is_right(&users(&[("bob", "x")]), "ann", b"new").await, Ok(false), "ann is gone");
    }

    #[tokio::test]
    async fn without_room_to_wait_a_remembered_password_still_works() {
        let passwords = Passwords::new([7; 32]);
        let all = users(&[("ann", "one")]);
        assert_eq!(passwords.is_right(&all, "ann", b"one").await, Ok(true));
        let _all_taken = passwords.waiting.try_acquire_many(CHECKS_WAITING_MAX as u32).unwrap();
        assert_eq!(passwords.is_right(&all, "ann", b"guess").await, Err(Busy));
        assert_eq!(passwords.is_right(&all, "ann", b"one").await, Ok(true));
    }
}
