//! The house rules hold in this workspace. Exceptions are listed here, each with its reason; one that is no longer
//! needed fails, too.

#![expect(
    clippy::unwrap_used,
    reason = "a file that cannot be read fails the test"
)]

use std::collections::BTreeSet;
use std::sync::LazyLock;
use tandem_house::crates::{self, Package};
use tandem_house::source::{read, read_target, root};
use tandem_house::{Source, layers};

/// Longest file in lines; 400 is the aim.
const LINES_MAX: usize = 600;

/// Longer files.
const LONG_FILES: &[&str] = &[
    // One simulated world with all its faults; its oracle and its random numbers are in other files.
    "server/merge/tests/model/worlds/world.rs",
];

/// Words that say nothing about what a file or an item does or holds.
const EMPTY_WORDS: &[&str] = &[
    "common", "helper", "helpers", "manager", "misc", "stuff", "util", "utils",
];

/// Names with such a word: the value of Kubernetes' own label `managed-by`.
const NAMES: &[&str] = &["MANAGER"];

/// For each crate of the workspace, the others that it may use.
const MAY_USE: &[(&str, &[&str])] = &[
    ("tandem-proto", &[]),
    ("tandem-client", &["tandem-proto"]),
    ("tandem-acl", &["tandem-proto"]),
    ("tandem-config", &["tandem-proto", "tandem-acl"]),
    ("tandem-merge", &["tandem-proto"]),
    ("tandem-execute", &["tandem-proto", "tandem-merge"]),
    ("tandem-script", &["tandem-proto"]),
    ("tandem-lock", &[]),
    (
        "tandem-store",
        &["tandem-proto", "tandem-merge", "tandem-lock"],
    ),
    (
        "tandem-link",
        &[
            "tandem-proto",
            "tandem-merge",
            "tandem-lock",
            "tandem-store",
        ],
    ),
    (
        "tandem-instance",
        &[
            "tandem-client",
            "tandem-proto",
            "tandem-config",
            "tandem-merge",
            "tandem-link",
            "tandem-lock",
            "tandem-store",
        ],
    ),
    (
        "tandem-replication",
        &[
            "tandem-client",
            "tandem-proto",
            "tandem-config",
            "tandem-merge",
            "tandem-link",
            "tandem-lock",
            "tandem-store",
            "tandem-instance",
        ],
    ),
    (
        "tandem-node",
        &[
            "tandem-replication",
            "tandem-instance",
            "tandem-client",
            "tandem-proto",
            "tandem-acl",
            "tandem-config",
            "tandem-merge",
            "tandem-execute",
            "tandem-link",
            "tandem-lock",
            "tandem-script",
            "tandem-store",
        ],
    ),
    (
        "tandem-hub",
        &[
            "tandem-proto",
            "tandem-client",
            "tandem-config",
            "tandem-lock",
            "tandem-store",
            "tandem-instance",
            "tandem-node",
        ],
    ),
    ("tandem-node-tests", &[]),
    ("tandem-plan-tests", &[]),
    ("tandem-model", &["tandem-merge"]),
    (
        "tandem-sim",
        &["tandem-proto", "tandem-store", "tandem-link"],
    ),
    ("tandem-api", &[]),
    ("tandem-plan", &["tandem-api", "tandem-proto"]),
    (
        "tandem-operator-core",
        &[
            "tandem-api",
            "tandem-plan",
            "tandem-proto",
            "tandem-config",
            "tandem-client",
        ],
    ),
    (
        "tandem-kubernetes",
        &[
            "tandem-api",
            "tandem-plan",
            "tandem-proto",
            "tandem-config",
            "tandem-operator-core",
        ],
    ),
    (
        "tandem-local",
        &[
            "tandem-api",
            "tandem-plan",
            "tandem-proto",
            "tandem-config",
            "tandem-operator-core",
        ],
    ),
    (
        "tandem-plugin",
        &[
            "tandem-api",
            "tandem-plan",
            "tandem-proto",
            "tandem-config",
            "tandem-operator-core",
            "tandem-kubernetes",
            "tandem-local",
        ],
    ),
    (
        "tandem",
        &[
            "tandem-execute",
            "tandem-operator-core",
            "tandem-kubernetes",
            "tandem-local",
            "tandem-plugin",
            "tandem-config",
            "tandem-api",
            "tandem-plan",
            "tandem-proto",
            "tandem-merge",
            "tandem-link",
            "tandem-node",
            "tandem-hub",
        ],
    ),
    (
        "tandem-e2e",
        &["tandem-proto", "tandem-api", "tandem-support"],
    ),
    ("tandem-bench", &["tandem-proto", "tandem-e2e"]),
    (
        "tandem-fuzz",
        &[
            "tandem-proto",
            "tandem-config",
            "tandem-merge",
            "tandem-execute",
            "tandem-script",
            "tandem-store",
            "tandem-link",
            "tandem-sim",
        ],
    ),
    ("tandem-house", &[]),
    ("tandem-support", &["tandem-proto"]),
];

/// Crates that take time, randomness and files as arguments.
const PURE: &[&str] = &[
    "server/proto",
    "server/acl",
    "server/merge",
    "server/execute",
    "server/link",
    "operator/plan",
];

/// Crates from elsewhere that pure ones may use: none of them knows a clock, a socket or a file.
const PURE_MAY_USE: &[&str] = &[
    "bitflags",
    "crc32c",
    "lz4_flex",
    "hashbrown",
    "hmac",
    "crc",
    "data-encoding",
    "indexmap",
    "itoa",
    "regex",
    "serde",
    "serde_json",
    "sha2",
    "siphasher",
    "smallvec",
    "thiserror",
    "tracing",
    "xxhash-rust",
];

/// Paths that pure code must not name. Clippy bans the clocks there.
const IMPURE: &[&str] = &[
    "std::env::",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "std::process::",
    "std::thread",
];

/// Files that may touch the file system in the store, and replace files anywhere: the simulated disk sees the first,
/// and a replacement that survives a crash needs a sync before and after it.
const MAY_USE_FILES: &[&str] = &[
    "server/store/src/disk.rs",
    "operator/local/src/files/atomic.rs",
    // An export is streamed to its temporary file, and syncs before and after the rename.
    "cli/src/export.rs",
    // It opens no data file.
    "server/store/src/call_trial.rs",
    // The directory of a tree is not simulated.
    "server/store/src/aio.rs",
    "server/store/src/tree/engine.rs",
    "server/store/src/tree/writeback.rs",
    "server/store/src/tree/guide.rs",
    "server/store/src/tree/guide/at_hand.rs",
    "server/store/src/tree/guide/parts.rs",
    "server/store/src/tree/health.rs",
    "server/store/src/tree/scrub.rs",
    "server/store/src/tree/files.rs",
    "server/store/src/tree/run_writer.rs",
    // The reserve holds no data.
    "server/store/src/reserve.rs",
    // Rolled text logs are not data, and need no sync after a rename.
    "cli/src/telemetry/log_file.rs",
];

fn packages() -> Vec<Package> {
    let packages = crates::read(&root()).unwrap();
    assert!(
        packages.len() > 10,
        "only {} crates were found",
        packages.len()
    );
    packages
}

fn sources() -> &'static [Source] {
    static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);
    &SOURCES
}

fn read_sources() -> Vec<Source> {
    let root = root();
    let directories: Vec<String> = packages()
        .iter()
        .map(|package| package.directory(&root))
        .collect();
    let (sources, unreached) = read(&root, &directories).unwrap();
    assert!(
        sources.len() > 100,
        "only {} files were found",
        sources.len()
    );
    assert!(
        unreached.is_empty(),
        "no target compiles these files: {unreached:#?}"
    );
    sources.into_values().collect()
}

#[track_caller]
fn assert_none<T: std::fmt::Debug>(findings: impl IntoIterator<Item = T>, rule: &str) {
    let findings: Vec<T> = findings.into_iter().collect();
    assert!(findings.is_empty(), "{rule}: {findings:#?}");
}

#[test]
fn files_have_a_head_and_a_bounded_length() {
    let sources = sources();
    let is_headless =
        |source: &&Source| !source.text.starts_with("//!") && !source.path.ends_with("/tests.rs");
    assert_none(
        sources
            .iter()
            .filter(is_headless)
            .map(|source| &source.path),
        "begin with `//!`: what the file is for",
    );
    let long: BTreeSet<&str> = sources
        .iter()
        .filter(|source| source.text.lines().count() > LINES_MAX)
        .map(|source| source.path.as_str())
        .collect();
    assert_eq!(
        long,
        LONG_FILES.iter().copied().collect(),
        "split files of more than {LINES_MAX} lines"
    );
}

#[test]
fn names_say_something() {
    let sources = sources();
    let files = sources
        .iter()
        .flat_map(|source| source.path.trim_end_matches(".rs").split('/'));
    let items = sources
        .iter()
        .flat_map(|source| &source.module.names)
        .map(String::as_str);
    let is_empty = |name: &&str| {
        let mut words = String::new();
        let mut before = '_';
        for c in name.chars() {
            if c.is_uppercase() && before.is_lowercase() {
                words.push('_');
            }
            words.extend(c.to_lowercase());
            before = c;
        }
        words.split('_').any(|word| EMPTY_WORDS.contains(&word))
    };
    let found: BTreeSet<&str> = files.chain(items).filter(is_empty).collect();
    assert_eq!(
        found,
        NAMES.iter().copied().collect(),
        "name what it does or holds"
    );
}

#[test]
fn files_and_folders_of_a_crate_form_layers() {
    assert_none(layers::cycles(sources()), "import cycles");
}

#[test]
fn crates_keep_their_borders() {
    let (root, packages) = (root(), packages());
    let names: BTreeSet<&str> = packages
        .iter()
        .map(|package| package.name.as_str())
        .collect();
    for package in &packages {
        let allowed = MAY_USE.iter().find(|(name, _)| *name == package.name);
        let (_, allowed) =
            allowed.unwrap_or_else(|| panic!("say in `MAY_USE` what `{}` may use", package.name));
        let is_pure = PURE.contains(&package.directory(&root).as_str());
        let is_bad = |name: &str| {
            if names.contains(name) {
                !allowed.contains(&name)
            } else {
                is_pure && !PURE_MAY_USE.contains(&name)
            }
        };
        let bad = package
            .uses()
            .map(|used| used.name.as_str())
            .filter(|name| is_bad(name));
        assert_none(bad, &format!("`{}` must not use", package.name));
        let manifest = std::fs::read_to_string(&package.manifest_path).unwrap();
        assert!(
            manifest.contains("[lints]\nworkspace = true"),
            "`{}` must use the workspace's lints",
            package.name
        );
        if is_pure {
            let clippy = root.join(package.directory(&root)).join("clippy.toml");
            let bans = std::fs::read_to_string(clippy).unwrap_or_default();
            let clocks = ["std::time::SystemTime::now", "std::time::Instant::now"];
            assert!(
                clocks.iter().all(|clock| bans.contains(clock)),
                "`{}` must ban {clocks:?}",
                package.name
            );
        }
    }
    let types = packages
        .iter()
        .find(|package| package.name == "tandem-api")
        .unwrap();
    let client = types
        .uses()
        .filter(|used| used.name == "kube" && used.features != ["derive"]);
    assert_none(
        client,
        "the planner must not get a client through the resource types",
    );
}

/// Cargo builds a crate again, with everything that uses it, if tests enable another of its features.
#[test]
fn tests_reuse_the_build_of_the_program() {
    let crates = |options| crates::with_features(&root(), options).unwrap();
    let program = crates("--edges normal,build");
    assert!(program.len() > 100, "only {program:?} were found");
    assert_none(
        program.difference(&crates("--workspace --edges normal,build,dev")),
        "tests change the features of these crates; enable the same ones in `cli/Cargo.toml`",
    );
}

/// A test program without tests only lengthens the build, and a test without a program never runs.
#[test]
fn a_target_is_tested_exactly_if_it_has_tests() {
    let root = root();
    let mut findings = Vec::new();
    for package in packages() {
        for target in &package.targets {
            let path = target.src_path.display();
            let sources = read_target(&root, &package.directory(&root), &target.src_path).unwrap();
            let has_test = sources.iter().any(Source::has_test);
            if target.test != has_test {
                findings.push(format!("{path} needs `test = {has_test}`"));
            }
            let is_library = target.src_path.ends_with("lib.rs");
            let has_doctest = is_library && sources.iter().any(Source::has_doctest);
            if target.doctest != has_doctest {
                findings.push(format!("{path} needs `doctest = {has_doctest}`"));
            }
        }
    }
    assert_none(findings, "correct these targets in their `Cargo.toml`");
}

#[test]
fn files_and_clocks_are_touched_in_their_places_only() {
    let mut findings = Vec::new();
    for source in sources()
        .iter()
        .filter(|source| !source.is_test && !MAY_USE_FILES.contains(&source.path.as_str()))
    {
        for path in source.module.paths.iter().map(|path| path.join("::")) {
            let is_impure = PURE.contains(&source.package.as_str())
                && IMPURE.iter().any(|bad| path.starts_with(bad));
            let is_file = source.package == "server/store" && path.starts_with("std::fs");
            if is_impure || is_file || path.ends_with("fs::rename") {
                findings.push(format!("{}: {path}", source.path));
            }
        }
    }
    assert_none(
        findings,
        "take it as an argument, or go through the file that does it",
    );
}
