//! SMTP authentication: choosing a mechanism, and computing its messages.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use pharos_config::Secret;

/// Block size of MD5 in bytes.
const MD5_BLOCK: usize = 64;

/// SMTP credentials. Fields that are not configured are empty.
#[derive(Clone, Debug, Default)]
pub(in crate::send) struct Credentials {
    pub(in crate::send) username: String,
    /// The authorization identity, if the user acts on behalf of another.
    pub(in crate::send) identity: String,
    pub(in crate::send) password: Secret,
    /// The secret that only CRAM-MD5 uses.
    pub(in crate::send) secret: Secret,
}

impl Credentials {
    /// Returns the password as PLAIN and LOGIN send it. A server may repeat a line that it does not understand.
    pub(in crate::send) fn encoded_passwords(&self) -> [String; 2] {
        [self.plain(), BASE64_STANDARD.encode(self.password.expose())]
    }

    fn plain(&self) -> String {
        BASE64_STANDARD.encode(format!("{}\0{}\0{}", self.identity, self.username, self.password.expose()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mechanism {
    CramMd5,
    Plain,
    Login,
}

impl Mechanism {
    /// Returns the first offered mechanism for which a password or secret is configured.
    pub(super) fn choose(offered: &str, credentials: &Credentials) -> Option<Self> {
        offered.split_ascii_whitespace().find_map(|name| match &*name.to_ascii_uppercase() {
            "CRAM-MD5" if !credentials.secret.is_empty() => Some(Self::CramMd5),
            "PLAIN" if !credentials.password.is_empty() => Some(Self::Plain),
            "LOGIN" if !credentials.password.is_empty() => Some(Self::Login),
            _ => None,
        })
    }

    /// Returns whether the mechanism may be used on this connection. PLAIN requires a private connection. As in the
    /// Alertmanager, LOGIN does not, because TLS must be disabled explicitly and many relays offer nothing else without
    /// it.
    pub(super) fn is_allowed(self, is_private: bool) -> bool {
        self != Self::Plain || is_private
    }

    /// Returns the `AUTH` command, with the initial response if the mechanism has one.
    pub(super) fn command(self, credentials: &Credentials) -> String {
        match self {
            Self::CramMd5 => "AUTH CRAM-MD5".to_owned(),
            Self::Login => "AUTH LOGIN".to_owned(),
            Self::Plain => format!("AUTH PLAIN {}", credentials.plain()),
        }
    }

    /// Returns the response to the server's challenge with index `number`, counted from 0. Returns `None` if the
    /// mechanism has no further response.
    pub(super) fn response(self, number: usize, challenge: &str, credentials: &Credentials) -> Option<String> {
        let username = &credentials.username;
        let text = match (self, number) {
            (Self::CramMd5, 0) => {
                let challenge = BASE64_STANDARD.decode(challenge.trim()).ok()?;
                let proof = hmac_md5(credentials.secret.expose().as_bytes(), &challenge);
                let proof: String = proof.iter().map(|byte| format!("{byte:02x}")).collect();
                format!("{username} {proof}")
            }
            // The texts of the challenges vary between servers, but their order does not.
            (Self::Login, 0) => username.clone(),
            (Self::Login, 1) => credentials.password.expose().to_owned(),
            _ => return None,
        };
        Some(BASE64_STANDARD.encode(text))
    }
}

/// Returns whether `host` is this machine, so that the connection cannot be intercepted on the network.
pub(super) fn is_local(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

fn hmac_md5(key: &[u8], text: &[u8]) -> [u8; 16] {
    let mut block = [0; MD5_BLOCK];
    if key.len() > MD5_BLOCK {
        block[..16].copy_from_slice(&Md5::digest(key));
    } else {
        block[..key.len()].copy_from_slice(key);
    }
    let padded = |padding: u8| block.map(|byte| byte ^ padding);
    let inner = Md5::new().chain_update(padded(0x36)).chain_update(text).finalize();
    Md5::new().chain_update(padded(0x5c)).chain_update(inner).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(password: &str, secret: &str) -> Credentials {
        let password = Secret::new(password);
        let secret = Secret::new(secret);
        Credentials { username: "tim".to_owned(), identity: String::new(), password, secret }
    }

    #[test]
    fn the_server_chooses_among_those_with_a_secret() {
        use Mechanism::{CramMd5, Login, Plain};
        for (offered, password, secret, chosen) in [
            ("CRAM-MD5 PLAIN LOGIN", "p", "s", Some(CramMd5)),
            ("CRAM-MD5 PLAIN LOGIN", "p", "", Some(Plain)),
            ("LOGIN PLAIN CRAM-MD5", "p", "s", Some(Login)),
            ("XOAUTH2 login", "p", "", Some(Login)),
            ("PLAIN LOGIN", "", "s", None),
            ("GSSAPI", "p", "s", None),
            ("", "p", "s", None),
        ] {
            assert_eq!(Mechanism::choose(offered, &credentials(password, secret)), chosen, "{offered}");
        }
    }

    #[test]
    fn only_plain_needs_privacy() {
        assert!(!Mechanism::Plain.is_allowed(false));
        assert!(Mechanism::Plain.is_allowed(true) && Mechanism::Login.is_allowed(false));
        assert!(is_local("localhost") && is_local("127.0.0.1") && is_local("::1"));
        assert!(!is_local("mx.example.org") && !is_local("192.0.2.1"));
    }

    /// The example of RFC 2195.
    #[test]
    fn cram_md5_proves_the_secret() {
        let credentials = credentials("", "tanstaaftanstaaf");
        let challenge = BASE64_STANDARD.encode("<1896.697170952@postoffice.reston.mci.net>");
        assert_eq!(
            Mechanism::CramMd5.response(0, &challenge, &credentials).unwrap(),
            "dGltIGI5MTNhNjAyYzdlZGE3YTQ5NWI0ZTZlNzMzNGQzODkw"
        );
        assert_eq!(Mechanism::CramMd5.response(0, "no base64", &credentials), None);
        assert_eq!(Mechanism::CramMd5.response(1, &challenge, &credentials), None);
    }

    /// Test case 6 of RFC 2202: a key longer than a block.
    #[test]
    fn long_keys_are_hashed() {
        let proof = hmac_md5(&[0xaa; 80], b"Test Using Larger Than Block-Size Key - Hash Key First");
        assert_eq!(u128::from_be_bytes(proof), 0x6b1ab7fe4bd7bf8f0b62e6ce61b9d0cd);
    }
}
