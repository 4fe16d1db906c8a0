//! Decides which requests are served.
//!
//! Any web page that the operator visits can make the browser send requests to a local port. The
//! Host check defeats DNS rebinding, and the Origin check requests from other sites.

use http_server::axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use http_server::axum::http::{HeaderMap, StatusCode};
use sha2::{Digest, Sha256};
use std::net::IpAddr;

/// What a request asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    /// A file of the page.
    Asset,
    /// The state of the deployment.
    Read,
    /// An action.
    Write,
}

/// Why a request is not served.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Denial {
    #[error("This host name is not allowed. Start the dashboard with --allow-host NAME.")]
    Host,
    #[error("Requests from other sites are not allowed.")]
    Origin,
    #[error("The token is missing or wrong. Open the URL that the dashboard printed.")]
    Token,
}

impl Denial {
    pub(crate) fn status(self) -> StatusCode {
        match self {
            Denial::Host | Denial::Origin => StatusCode::FORBIDDEN,
            Denial::Token => StatusCode::UNAUTHORIZED,
        }
    }
}

pub(crate) struct Guard {
    /// Comparing digests takes a time that reveals nothing about the token.
    token_digest: Option<[u8; 32]>,
    host_names: Vec<String>,
    /// Whether reading needs the token too.
    is_private: bool,
}

impl Guard {
    pub(crate) fn new(token: Option<&str>, host_names: &[String], is_private: bool) -> Self {
        Guard { token_digest: token.map(digest), host_names: host_names.into(), is_private }
    }

    pub(crate) fn check(&self, headers: &HeaderMap, scope: Scope) -> Result<(), Denial> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let host = text(HOST).filter(|host| self.allows(host)).ok_or(Denial::Host)?;
        // A proxy in front may add TLS.
        let is_own = |origin: &str| {
            let authority = origin.strip_prefix("http://").or(origin.strip_prefix("https://"));
            authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host))
        };
        if !text(ORIGIN).is_none_or(is_own) {
            return Err(Denial::Origin);
        }
        let given = text(AUTHORIZATION).and_then(|value| value.strip_prefix("Bearer "));
        let has_token = given.is_some_and(|token| Some(digest(token)) == self.token_digest);
        let needs_token = scope == Scope::Write || (scope == Scope::Read && self.is_private);
        if needs_token && !has_token { Err(Denial::Token) } else { Ok(()) }
    }

    /// Any port is allowed, because tunnels and containers change it.
    fn allows(&self, host: &str) -> bool {
        let Ok((name, _)) = client::address::parse_or(host, 80) else { return false };
        let mut names = self.host_names.iter().map(String::as_str).chain(["localhost"]);
        name.parse::<IpAddr>().is_ok() || names.any(|allowed| allowed.eq_ignore_ascii_case(&name))
    }
}

fn digest(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(guard: &Guard, scope: Scope, headers: &[(&'static str, &str)]) -> Result<(), Denial> {
        let pairs =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        guard.check(&pairs.collect(), scope)
    }

    #[test]
    fn only_addresses_and_listed_names_are_hosts() {
        let guard = Guard::new(None, &["Redis.example".into()], false);
        let host = |host| check(&guard, Scope::Asset, &[("host", host)]);
        for allowed in ["127.0.0.1:8379", "[::1]:9", "[::1]", "LOCALHOST", "redis.example:443"] {
            assert_eq!(host(allowed), Ok(()), "{allowed}");
        }
        for denied in ["other.example:8379", "127.0.0.1.other.example", "localhost.example", ""] {
            assert_eq!(host(denied), Err(Denial::Host), "{denied}");
        }
        assert_eq!(check(&guard, Scope::Asset, &[]), Err(Denial::Host));
    }

    #[test]
    fn another_origin_is_denied_even_with_the_token() {
        let guard = Guard::new(Some("secret"), &[], false);
        let from = |origin| {
            let token = ("authorization", "Bearer secret");
            check(&guard, Scope::Write, &[("host", "localhost:8379"), ("origin", origin), token])
        };
        assert_eq!([from("http://localhost:8379"), from("https://localhost:8379")], [Ok(()); 2]);
        for origin in ["http://localhost:8380", "http://other.example", "null", ""] {
            assert_eq!(from(origin), Err(Denial::Origin), "{origin}");
        }
    }

    #[test]
    fn actions_always_need_the_token_and_reading_does_if_private() {
        let allowed = |guard: Guard, value| {
            let headers = [("host", "localhost"), ("authorization", value)];
            [Scope::Asset, Scope::Read, Scope::Write]
                .map(|scope| check(&guard, scope, &headers).is_ok())
        };
        let with_token = |is_private| Guard::new(Some("secret"), &[], is_private);
        assert_eq!(allowed(with_token(false), "Bearer secre"), [true, true, false]);
        assert_eq!(allowed(with_token(true), "Bearer "), [true, false, false]);
        assert_eq!(allowed(with_token(true), "Bearer secret"), [true, true, true]);
        assert_eq!(allowed(Guard::new(None, &[], false), "Bearer "), [true, true, false]);
    }
}
