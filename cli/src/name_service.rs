//! Keeps a static program from loading the machine's libraries to look up a host, a user or anything else.
//!
//! A static glibc loads the modules that `nsswitch.conf` lists. They bring a second glibc, which crashes the process
//! (rust-lang/rust#100711). Only `files` and `dns` are built in, since glibc 2.34, so a static program uses just those.
//!
//! glibc also loads libraries for character sets and for international host names. The program never leaves the C
//! locale and never passes `AI_IDN`, so it needs neither. `e2e/static/run` checks the result.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::sync::atomic::{AtomicBool, Ordering};

/// The databases of `nsswitch.conf`, other than `hosts`.
const OTHER_DATABASES: [&CStr; 13] = [
    c"aliases",
    c"ethers",
    c"group",
    c"gshadow",
    c"initgroups",
    c"netgroup",
    c"networks",
    c"passwd",
    c"protocols",
    c"publickey",
    c"rpc",
    c"services",
    c"shadow",
];

/// Whether the program stands in for a module that resolves the names under `.localhost`.
static RESOLVES_LOCALHOST: AtomicBool = AtomicBool::new(false);

/// The closest match of the machine's `hosts` line that needs no module.
#[derive(Debug, PartialEq, Eq)]
struct Hosts {
    /// The built-in sources, in the machine's order.
    sources: Vec<&'static str>,
    resolves_localhost: bool,
}

impl Hosts {
    fn parse(nsswitch: &str) -> Self {
        let mut lines = without_comments(nsswitch).filter_map(|line| line.split_once(':'));
        let line = lines.rfind(|(database, _)| database.trim() == "hosts");
        let modules = line.map_or("", |(_, modules)| modules);
        let mut sources = Vec::new();
        let mut resolves_localhost = false;
        for module in modules.split([' ', '\t', '[', ']']) {
            let replacements: &[&str] = match module {
                "files" => &["files"],
                "dns" => &["dns"],
                // systemd-resolved reads `/etc/hosts`, and also answers at the address in `resolv.conf`.
                "resolve" => &["files", "dns"],
                _ => &[],
            };
            for source in replacements {
                if !sources.contains(source) {
                    sources.push(*source);
                }
            }
            resolves_localhost |= matches!(module, "myhostname" | "resolve");
        }
        if sources.is_empty() {
            sources = vec!["files", "dns"];
        }
        Self {
            sources,
            resolves_localhost,
        }
    }
}

/// Restricts a static program to the built-in sources. To be called before the first lookup and the first thread.
pub(crate) fn configure() {
    if !cfg!(all(target_env = "gnu", target_feature = "crt-static")) {
        return;
    }
    let hosts = Hosts::parse(&text_of("/etc/nsswitch.conf"));
    let sources = CString::new(hosts.sources.join(" ")).expect("no source has a NUL");
    set_sources(c"hosts", &sources);
    for database in OTHER_DATABASES {
        set_sources(database, c"files");
    }
    RESOLVES_LOCALHOST.store(hosts.resolves_localhost, Ordering::Relaxed);
}

/// Replaces a line of `nsswitch.conf`. glibc does not read the file again afterwards.
#[expect(unsafe_code, reason = "no crate has this function of `nss.h`")]
fn set_sources(database: &CStr, sources: &CStr) {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    }
    // SAFETY: both strings end with a NUL, and glibc keeps neither.
    let code = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    assert_eq!(code, 0, "glibc refuses the sources of {database:?}");
}

/// Takes the place of `getaddrinfo` (see `build.rs`), and looks up `localhost` for the names under it.
///
/// # Safety
/// As for `getaddrinfo`.
#[expect(unsafe_code, reason = "dependencies call the C function directly")]
#[unsafe(no_mangle)]
unsafe extern "C" fn __wrap_getaddrinfo(
    mut host: *const c_char,
    service: *const c_char,
    hints: *const c_void,
    result: *mut *mut c_void,
) -> c_int {
    unsafe extern "C" {
        fn __real_getaddrinfo(
            host: *const c_char,
            service: *const c_char,
            hints: *const c_void,
            result: *mut *mut c_void,
        ) -> c_int;
    }
    if RESOLVES_LOCALHOST.load(Ordering::Relaxed) && !host.is_null() {
        // SAFETY: a host that is not null ends with a NUL.
        let name = unsafe { CStr::from_ptr(host) }.to_string_lossy();
        if is_under_localhost(&name) && !is_listed(&text_of("/etc/hosts"), &name) {
            host = c"localhost".as_ptr();
        }
    }
    // SAFETY: the caller has the same duties.
    unsafe { __real_getaddrinfo(host, service, hints, result) }
}

/// Whether RFC 6761 reserves a name for loopback.
fn is_under_localhost(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    name.rsplit_once('.')
        .is_some_and(|(_, domain)| domain.eq_ignore_ascii_case("localhost"))
}

fn is_listed(hosts: &str, name: &str) -> bool {
    let mut words = without_comments(hosts).flat_map(str::split_whitespace);
    words.any(|word| word.eq_ignore_ascii_case(name))
}

fn without_comments(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.lines().filter_map(|line| line.split('#').next())
}

/// Returns the text of a file. As for glibc, one that cannot be read is empty.
fn text_of(path: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_in_sources_keep_the_order_of_the_machine() {
        for (nsswitch, sources, resolves_localhost) in [
            ("", "files dns", false),
            ("hosts: files # dns myhostname", "files", false),
            ("passwd: files\n hosts :\tdns files", "dns files", false),
            ("hosts: files mdns4[NOTFOUND=return]dns", "files dns", false),
            ("hosts: files myhostname", "files", true),
            ("hosts: resolve [!UNAVAIL=return] dns", "files dns", true),
            ("#hosts: dns\nhosts: sss", "files dns", false),
        ] {
            let expected = Hosts {
                sources: sources.split(' ').collect(),
                resolves_localhost,
            };
            assert_eq!(Hosts::parse(nsswitch), expected, "{nsswitch}");
        }
    }

    #[test]
    fn only_the_last_label_makes_a_name_local() {
        for name in ["db.localhost", "a.b.LocalHost."] {
            assert!(is_under_localhost(name), "{name}");
        }
        for name in ["localhost.example", "db.notlocalhost", ""] {
            assert!(!is_under_localhost(name), "{name}");
        }
    }
}
