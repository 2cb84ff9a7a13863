//! Configuration files. Parsing the result of `CONFIG REWRITE` must yield the same values.
//!
//! The target touches no files. `include` is the only directive that makes these functions read one, so any text with
//! that word is skipped.

use std::path::Path;
use tandem_config::{Config, ConfigError};

pub(super) fn check(input: &[u8]) -> bool {
    if may_include(input) {
        return false;
    }
    // Rewriting is the only way to reach the decoder of text files without a file.
    let is_text = Config::default().rewrite(input).is_ok();
    // That decoder removes carriage returns before the parser sees them.
    let Some(text) = str::from_utf8(input)
        .ok()
        .filter(|text| is_text && !text.contains('\r'))
    else {
        return false;
    };
    let config = match parse(text) {
        Ok(config) => config,
        Err(error) => {
            assert!(!error.to_string().is_empty());
            return false;
        }
    };
    let rewritten = config.rewrite(input).unwrap();
    if !may_include(&rewritten) {
        let again = parse(str::from_utf8(&rewritten).unwrap()).unwrap();
        assert_eq!(again.rewrite(b"").unwrap(), config.rewrite(b"").unwrap());
    }
    true
}

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(Some((Path::new("tandem.conf"), text)), &[])
}

/// Whether the text contains `include` in any case, in UTF-8 or UTF-16.
fn may_include(text: &[u8]) -> bool {
    let narrow: Vec<u8> = text.iter().copied().filter(|byte| *byte != 0).collect();
    narrow
        .windows(7)
        .any(|word| word.eq_ignore_ascii_case(b"include"))
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let examples = [
        "# Redis\nport 7000\nbind 127.0.0.1 -::1\nrequirepass \"a b\\x21\"\nmaxmemory 1gb\n",
        "port : 9221\nbinlog-file-size : 100M\nslaveof : localhost:9222\n",
        "user app on >secret ~app:* &news +@read (+set %W~k)\nrename-command FLUSHALL \"\"\n",
        "notify-keyspace-events KEA\nclient-output-buffer-limit pubsub 32mb 8mb 60\n",
    ];
    let defaults = Config::default().matching(b"*").into_iter();
    let lines = defaults.map(|(key, value)| format!("{key} {value}\n"));
    // Some defaults, such as empty ones, cannot be written as a line.
    let valid = lines.filter(|line| !may_include(line.as_bytes()) && parse(line).is_ok());
    let valid: Vec<String> = valid.collect();
    let files = valid.chunks(16).map(<[String]>::concat);
    let seeds = examples.map(String::from).into_iter().chain(files);
    seeds.map(String::into_bytes).collect()
}
