//! A dump or a log that is named by mistake in place of a small file is refused quickly.

use std::fs::File;
use tandem_config::{Config, acl_file};

/// Returns the error of a start with these arguments, with its causes.
fn refusal(words: &[&str]) -> String {
    let args: Vec<String> = words.iter().map(|&it| it.to_owned()).collect();
    let error = Config::load(&args).expect_err("the file is refused");
    let cause = std::error::Error::source(&error).map(ToString::to_string);
    format!("{error}: {}", cause.unwrap_or_default())
}

#[test]
fn a_large_file_is_not_read() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dump.rdb");
    File::create(&path).unwrap().set_len(400 << 20).unwrap();
    let name = path.to_str().unwrap();
    for text in [
        refusal(&[name]),
        refusal(&["--include", name]),
        refusal(&["--requirepass-file", name]),
        acl_file::read(&path).unwrap_err().to_string(),
    ] {
        assert!(text.contains("more than 8 MiB"), "{text}");
    }
}

#[test]
fn only_the_first_errors_of_a_log_are_shown() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("server.log");
    let log: Vec<String> = (0..30_000).map(|n| format!("line{n} is ready")).collect();
    std::fs::write(&path, log.join("\n")).unwrap();
    let text = refusal(&[path.to_str().unwrap()]);
    assert!(text.contains("at least 100 errors"), "{text}");
    assert_eq!(text.lines().count(), 11);
    let users = acl_file::parse(&path, &acl_file::read(&path).unwrap(), &Config::default());
    assert_eq!(users.unwrap_err().to_string().matches("line ").count(), 20);
    std::fs::write(&path, "\n".repeat(100_001)).unwrap();
    assert!(refusal(&[path.to_str().unwrap()]).contains("more than 100000 lines"));
}

#[test]
fn files_that_each_include_the_next_one_twice_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = |n: u32| directory.path().join(format!("{n}.conf"));
    for n in 0..40 {
        let line = format!("include {}\n", path(n + 1).display());
        std::fs::write(path(n), line.repeat(2)).unwrap();
    }
    std::fs::write(path(40), "timeout 1\n").unwrap();
    let text = refusal(&[path(0).to_str().unwrap()]);
    assert!(text.contains("at most 1000 files"), "{text}");
}
