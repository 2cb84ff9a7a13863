//! `redis://` and `rediss://` URLs, as hosted services hand them out.

use std::str::FromStr;

use percent_encoding::percent_decode_str;
use tandem_proto::Secret;

use crate::tls::Naming;

const PORT_DEFAULT: u16 = 6379;

/// A text is not a usable URL. The message leaves the text out, because it can contain a password.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}; use redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE], with special characters percent-encoded"
)]
pub struct InvalidUrl(&'static str);

/// The parts of a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether the scheme is `rediss`.
    pub is_encrypted: bool,
    /// Any name if the query is `ssl_check_hostname=false`, as for redis-py.
    pub naming: Naming,
    /// The text before the colon. Without a colon, some clients take it for the password.
    pub user: Option<Secret>,
    /// The text after the colon.
    pub password: Option<Secret>,
    /// The number in the path.
    pub database: Option<u32>,
}

impl FromStr for Url {
    type Err = InvalidUrl;

    fn from_str(text: &str) -> Result<Self, InvalidUrl> {
        let url = url::Url::parse(text.trim()).ok();
        let url = url.filter(|url| url.fragment().is_none());
        let url = url.ok_or(InvalidUrl("the URL is malformed"))?;
        let is_encrypted = match url.scheme() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err(InvalidUrl("the URL has an unknown scheme")),
        };
        let naming = match url.query().map(str::to_lowercase).as_deref() {
            None | Some("") => Naming::Host,
            Some("ssl_check_hostname=false") if is_encrypted => Naming::Any,
            Some(_) => {
                return Err(InvalidUrl(
                    "the only option is `ssl_check_hostname=false`, with TLS",
                ));
            }
        };
        let database = Some(url.path().trim_matches('/')).filter(|path| !path.is_empty());
        let database = database.map(str::parse).transpose();
        let decode = |text| match percent_decode_str(text).decode_utf8() {
            Ok(text) => Ok(Secret::new(&text)),
            Err(_) => Err(InvalidUrl("the user or the password is not UTF-8")),
        };
        let host = url.host_str().ok_or(InvalidUrl("the URL has no host"))?;
        Ok(Self {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: url.port().unwrap_or(PORT_DEFAULT),
            is_encrypted,
            naming,
            user: decode(url.username())?,
            password: decode(url.password().unwrap_or_default())?,
            database: database
                .map_err(|_| InvalidUrl("the path is not the number of a database"))?,
        })
    }
}

impl Url {
    /// Returns the arguments of `AUTH`.
    pub fn credentials(&self) -> Vec<Secret> {
        self.user.iter().chain(&self.password).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_hosted_services_are_understood() {
        for (text, expected) in [
            ("redis://h", "h 6379 false [] None"),
            (
                "rediss://:p%40s=@h.example:6380/",
                r#"h.example 6380 true ["p@s="] None"#,
            ),
            (
                "REDIS://u:p@[::1]:7/3\n",
                r#"::1 7 false ["u", "p"] Some(3)"#,
            ),
            (
                "valkeys://p@h?ssl_check_hostname=False",
                r#"h 6379 true ["p"] None"#,
            ),
        ] {
            let url: Url = text.parse().unwrap();
            let words = url.credentials();
            let words: Vec<_> = words.iter().map(Secret::expose).collect();
            let Url {
                host,
                port,
                is_encrypted,
                database,
                ..
            } = url;
            assert_eq!(
                format!("{host} {port} {is_encrypted} {words:?} {database:?}"),
                expected
            );
        }
    }

    #[test]
    fn an_error_does_not_show_the_password() {
        for rest in [
            "h/x",
            "h?db=1",
            "h:99999",
            "h#1",
            "",
            "h?ssl_check_hostname=false",
        ] {
            let error = format!("redis://u:hunter2@{rest}")
                .parse::<Url>()
                .unwrap_err();
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{rest}");
        }
    }
}
