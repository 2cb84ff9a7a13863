//! RESP requests, inline commands and replies. The result must not depend on how the network splits the input, and
//! must survive a round trip.

use crate::keyspace::encoded;
use tandem_proto::value::{decode, encode_command};
use tandem_proto::{Args, Limits, Parsed, Protocol, ProtocolError, Reply, Value, parse_command};

/// Limits that short inputs can reach.
const TIGHT: Limits = Limits {
    bulk_bytes_max: 12,
    args_max: 4,
    inline_bytes_max: 16,
    unauthenticated: true,
};

pub(super) fn check(input: &[u8]) -> bool {
    check_request(input, &TIGHT);
    check_request(input, &Limits::default()) | check_reply(input)
}

/// Returns the prefixes at which a read may end. Long inputs are sampled, because each prefix is parsed from its start.
fn prefixes(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (0..input.len()).step_by(input.len() / 128 + 1);
    ends.map(|end| &input[..end])
}

fn parse(input: &[u8], limits: &Limits) -> Result<(Parsed, Vec<Vec<u8>>), ProtocolError> {
    let mut args = Args::new();
    let parsed = parse_command(input, limits, &mut args)?;
    let words = match parsed {
        Parsed::Complete { .. } => args.view(input).iter().map(<[u8]>::to_vec).collect(),
        Parsed::Incomplete { .. } => Vec::new(),
    };
    Ok((parsed, words))
}

fn check_request(input: &[u8], limits: &Limits) -> bool {
    let whole = parse(input, limits);
    for prefix in prefixes(input) {
        match (parse(prefix, limits), &whole) {
            (Ok((Parsed::Incomplete { need }, _)), Ok((Parsed::Complete { consumed }, _))) => {
                assert!(prefix.len() < *consumed, "a complete request is waiting");
                assert!(need <= *consumed, "the caller would wait forever");
            }
            (Ok((Parsed::Incomplete { .. }, _)), _) => {}
            (early, _) => assert_eq!(early, whole, "after {} bytes", prefix.len()),
        }
    }
    let Ok((Parsed::Complete { consumed }, words)) = whole else {
        return false;
    };
    assert!(consumed <= input.len());
    assert!(words.len() <= limits.args_max);
    let array = encode_command(&words);
    let consumed = array.len();
    let expected = (Parsed::Complete { consumed }, words);
    assert_eq!(parse(&array, &Limits::default()), Ok(expected));
    true
}

fn check_reply(input: &[u8]) -> bool {
    // Values are compared by their encoding, because NaN is not equal to itself.
    let reencode =
        |bytes| decode(bytes).map(|reply| reply.map(|(value, end)| (encode(&value), end)));
    let whole = reencode(input);
    for prefix in prefixes(input) {
        let early = reencode(prefix);
        if early != Ok(None) {
            assert_eq!(early, whole, "after {} bytes", prefix.len());
        }
    }
    let Ok(Some((bytes, consumed))) = whole else {
        return false;
    };
    assert!(consumed <= input.len());
    let (again, consumed) = decode(&bytes).unwrap().unwrap();
    assert_eq!(consumed, bytes.len());
    assert_eq!(encode(&again), bytes);
    true
}

fn encode(value: &Value) -> Vec<u8> {
    encoded(|out| write(value, &mut Reply::new(out, Protocol::Resp3)))
}

fn write(value: &Value, reply: &mut Reply<'_>) {
    match value {
        Value::Simple(text) => reply.simple(text),
        Value::Error(text) => reply.error(text),
        Value::Integer(number) => reply.integer(*number),
        Value::Bulk(bytes) => reply.bulk(bytes),
        Value::Null => reply.null(),
        Value::Double(number) => reply.double(*number),
        Value::Boolean(value) => reply.boolean(*value),
        Value::BigNumber(digits) => reply.big_number(digits),
        Value::Verbatim { format, text } => reply.verbatim(*format, text),
        Value::Array(elements) => reply.array(elements.len()),
        Value::Set(elements) => reply.set(elements.len()),
        Value::Push(elements) => reply.push(elements.len()),
        Value::Map(pairs) => {
            reply.map(pairs.len());
            for (key, value) in pairs {
                write(key, reply);
                write(value, reply);
            }
        }
    }
    for element in value.as_elements().unwrap_or_default() {
        write(element, reply);
    }
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$0\r\n\r\n*1\r\n$4\r\nPING\r\n",
        "*-1\r\n",
        "SET k \"a\\x41\\n\" 'b\\'c'\r\n",
        "GET /k HTTP/2\n",
        "*5\r\n+OK\r\n-ERR no\r\n:-12\r\n$-1\r\n_\r\n",
        "%2\r\n#t\r\n,1.5e3\r\n(-123456789012345678901\r\n~1\r\n,inf\r\n",
        "|1\r\n+a\r\n:1\r\n>2\r\n=7\r\ntxt:abc\r\n!3\r\nERR\r\n",
    ];
    seeds.map(Vec::from).into()
}
