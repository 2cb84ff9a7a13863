//! Overwrites the secrets in the command line of this process, which every user of the machine can read.

use std::ffi::{CStr, OsString, c_char};
use std::os::unix::ffi::OsStrExt as _;

/// Options whose values can be secret, besides the keys that [`tandem_config::is_secret`] knows.
const SECRET_OPTIONS: [&[u8]; 4] = [b"pika-servers", b"rename-command", b"token", b"user"];

/// Returns the number of bytes at the start of each argument that may be shown.
fn public_lengths(arguments: &[OsString]) -> Vec<usize> {
    let mut lengths = Vec::new();
    // Number of values so far, if the last option is secret.
    let mut secret_values = None;
    for word in arguments.iter().map(|it| it.as_bytes()) {
        // A password can begin with two hyphens.
        let option = word
            .strip_prefix(b"--")
            .filter(|_| secret_values != Some(0));
        let name_bytes = option.map_or(0, |option| {
            let name = option
                .split(|byte| b"= ".contains(byte))
                .next()
                .unwrap_or_default();
            let is_secret = tandem_config::is_secret(name)
                || SECRET_OPTIONS
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case(name));
            secret_values = is_secret.then_some(0);
            name.len() + "--=".len()
        });
        let has_value = option.is_none() || name_bytes <= word.len();
        secret_values = secret_values.map(|count| count + usize::from(has_value));
        let is_url = word.array_windows().any(|it| it == b"://");
        let has_login = is_url && word.iter().any(|byte| b"@?".contains(byte));
        let is_hidden = secret_values.is_some() || has_login;
        lengths.push(if is_hidden {
            name_bytes.min(word.len())
        } else {
            word.len()
        });
    }
    lengths
}

/// Replaces the secrets among `arguments`, which are those of this process, with asterisks. Afterwards,
/// [`std::env::args`] has those too. It must be called before the first thread starts.
#[expect(
    unsafe_code,
    reason = "the kernel shows the memory that it has passed to the program"
)]
pub(crate) fn hide_secrets(arguments: &[OsString]) {
    unsafe extern "C" {
        /// The C library's copy of the pointer `argv[0]`.
        static program_invocation_name: *mut c_char;
    }
    // SAFETY: The C library sets it before `main`, and nothing changes it.
    let mut next = unsafe { program_invocation_name };
    for (argument, public) in arguments.iter().zip(public_lengths(arguments)) {
        // SAFETY: Linux puts the arguments on the stack one after the other, each with a final zero. All before this
        // one had the expected length, so `next` points to it.
        let found = unsafe { CStr::from_ptr(next) };
        if found.to_bytes() != argument.as_bytes() {
            return;
        }
        // SAFETY: The bytes lie within the argument, which is writable, and no other thread runs.
        unsafe {
            next.add(public).write_bytes(b'*', argument.len() - public);
            next = next.add(argument.len() + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_can_be_a_secret_is_hidden() {
        let cases = [
            ("--requirepass abc --port 1", "--requirepass *** --port 1"),
            ("--MasterAuth=abc --port=1", "--MasterAuth=*** --port=1"),
            ("--link-secret --x --dir a@b", "--link-secret *** --dir a@b"),
            ("--user ada on >pw --port 1", "--user *** ** *** --port 1"),
            ("--pika-servers h:1:2:pw", "--pika-servers ********"),
            ("--requirepass-file /a", "--requirepass-file /a"),
            ("copy redis://:a@b s3://b/c", "copy ************ s3://b/c"),
            ("--server=redis://b?p=a", "--server=*************"),
        ];
        for (given, expected) in cases {
            let words: Vec<OsString> = given.split(' ').map(OsString::from).collect();
            let mask = |(word, public): (&str, usize)| {
                format!("{:*<width$}", &word[..public], width = word.len())
            };
            let shown: Vec<String> = given
                .split(' ')
                .zip(public_lengths(&words))
                .map(mask)
                .collect();
            assert_eq!(shown.join(" "), expected);
        }
    }
}
