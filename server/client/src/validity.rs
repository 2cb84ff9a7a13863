//! Reads the dates of certificates (RFC 5280, section 4.1), which rustls checks but does not reveal. They serve only for
//! warnings, and never decide whether a peer is trusted.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use rustls::pki_types::CertificateDer;

const INTEGER: u8 = 0x02;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;

/// The period in which a certificate is valid, in Unix seconds, both inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The first second.
    pub not_before: u64,
    /// The last second.
    pub not_after: u64,
}

impl Validity {
    /// Returns the period that ends first on the path from the first certificate of `chain` to one of the
    /// `authorities`. Other certificates do not count, such as a former CA that is still in the bundle.
    pub fn of(chain: &[CertificateDer<'_>], authorities: &[CertificateDer<'_>]) -> Option<Self> {
        let (own, intermediates) = chain.split_first()?;
        let mut current = Fields::parse(own)?;
        let mut periods = vec![current.validity];
        for _ in chain {
            if let Some(authority) = current.issuer_among(authorities) {
                periods.push(authority.validity);
                break;
            }
            let Some(issuer) = current.issuer_among(intermediates) else {
                break;
            };
            periods.push(issuer.validity);
            current = issuer;
        }
        periods.into_iter().min_by_key(|it| it.not_after)
    }

    /// Returns the length of the period.
    pub fn lifetime_seconds(self) -> u64 {
        self.not_after.saturating_sub(self.not_before)
    }
}

/// The leading fields of a certificate.
struct Fields<'a> {
    issuer: &'a [u8],
    validity: Validity,
    subject: &'a [u8],
}

impl<'a> Fields<'a> {
    fn parse(mut input: &'a [u8]) -> Option<Self> {
        let mut certificate = take(&mut input, SEQUENCE)?;
        let mut fields = take(&mut certificate, SEQUENCE)?;
        // Skips the optional version, the serial number and the algorithm.
        take(&mut fields, VERSION);
        take(&mut fields, INTEGER)?;
        take(&mut fields, SEQUENCE)?;
        let issuer = take(&mut fields, SEQUENCE)?;
        let mut times = take(&mut fields, SEQUENCE)?;
        Some(Self {
            issuer,
            validity: Validity {
                not_before: take_time(&mut times)?,
                not_after: take_time(&mut times)?,
            },
            subject: take(&mut fields, SEQUENCE)?,
        })
    }

    /// Returns the longest-lived certificate with the issuer's name, which a renewed CA shares with its predecessor.
    fn issuer_among<'c>(&self, candidates: &'c [CertificateDer<'_>]) -> Option<Fields<'c>> {
        let parsed = candidates.iter().filter_map(|it| Fields::parse(it));
        let named = parsed.filter(|it| it.subject == self.issuer);
        named.max_by_key(|it| it.validity.not_after)
    }
}

/// Removes the next DER element if it has this tag, and returns its contents.
fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let whole: &'a [u8] = input;
    let (length, rest) = match whole.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, rest @ ..] | [0x81, length, rest @ ..] => (u16::from(*length), rest),
        [0x82, high, low, rest @ ..] => (u16::from_be_bytes([*high, *low]), rest),
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length.into())?;
    *input = rest;
    Some(contents)
}

fn take_time(input: &mut &[u8]) -> Option<u64> {
    let text = match take(input, UTC_TIME) {
        Some(short @ [b'0'..=b'4', ..]) => [b"20".as_slice(), short].concat(),
        Some(short) => [b"19".as_slice(), short].concat(),
        None => take(input, GENERALIZED_TIME)?.to_vec(),
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", text).ok()?;
    // The end of the year 9999, which stands for no expiry, is beyond the range of a timestamp.
    let epoch = Offset::UTC.to_datetime(jiff::Timestamp::UNIX_EPOCH);
    Some(time.duration_since(epoch).as_secs().max(0).cast_unsigned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
        [&[tag, contents.len() as u8][..], contents].concat()
    }

    fn certificate(subject: &str, issuer: &str, end: &str) -> CertificateDer<'static> {
        let tag = if end.len() == 13 {
            UTC_TIME
        } else {
            GENERALIZED_TIME
        };
        let times = [
            element(UTC_TIME, b"700101000001Z"),
            element(tag, end.as_bytes()),
        ];
        let fields = [
            element(INTEGER, &[1]),
            element(SEQUENCE, &[]),
            element(SEQUENCE, issuer.as_bytes()),
            element(SEQUENCE, &times.concat()),
            element(SEQUENCE, subject.as_bytes()),
        ];
        element(SEQUENCE, &element(SEQUENCE, &fields.concat())).into()
    }

    #[test]
    fn the_first_expiry_on_the_path_to_the_authority_counts() {
        let chain = [
            certificate("own", "middle", "99991231235959Z"),
            certificate("middle", "root", "20500101000000Z"),
        ];
        let authorities = [
            certificate("former", "former", "990101000000Z"),
            certificate("root", "root", "000101000000Z"),
            certificate("root", "root", "300101000000Z"),
        ];
        let end = |validity: Option<Validity>| validity.unwrap().not_after;
        assert_eq!(end(Validity::of(&chain[..1], &[])), 253_402_300_799);
        assert_eq!(end(Validity::of(&chain, &[])), 2_524_608_000);
        assert_eq!(end(Validity::of(&chain, &authorities)), 1_893_456_000);
        for length in 0..chain[0].len() {
            assert!(Fields::parse(&chain[0][..length]).is_none());
        }
    }
}
