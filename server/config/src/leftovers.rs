//! Finds data of Redis or Pika where the configuration expects it. The server cannot read those
//! files, and must not silently serve an empty database in their place.

use crate::Config;
use crate::deployment::IDENTITY_FILE;
use crate::error::{ConfigError, Origin};
use crate::source::Setting;
use std::path::Path;

/// Files and directories of Redis, by the key that names them and their default name.
const OF_REDIS: [(&str, &str); 3] = [
    ("appenddirname", "appendonlydir"),
    ("appendfilename", "appendonly.aof"),
    ("dbfilename", "dump.rdb"),
];
/// Markers of a database of Pika 2, 3.0, 3.1 to 3.5, and 4.
const OF_PIKA: [&str; 4] = [
    "kv/CURRENT",
    "strings/CURRENT",
    "db0/strings/CURRENT",
    "db0/0/CURRENT",
];

const IMPORT: &str = "set `dir` to an empty directory, start the server, and load a snapshot with \
                      `tandem import FILE.rdb` or replicate from Redis with `TANDEM IMPORT`";
const COPY: &str = "set `db-path` to an empty directory, and copy the keys from the running Pika";

/// Refuses the first start next to such data, and returns a warning for other starts. `origin` is
/// where `dir` was set, and `unused` are the settings without effect.
pub(crate) fn check(
    config: &Config,
    origin: Option<&Origin>,
    unused: &[Setting],
) -> Result<Option<String>, ConfigError> {
    let is_new = !config.dir.join(IDENTITY_FILE).exists();
    let directory = match origin {
        Some(_) => config.dir.as_path(),
        // Without `dir`, Redis keeps its files in the working directory.
        None if is_new && !config.hub => Path::new("."),
        None => return Ok(None),
    };
    let of_redis = OF_REDIS.into_iter().map(|(key, default)| {
        let named = unused.iter().rfind(|setting| setting.key == key);
        let name = named.and_then(|setting| setting.values.first());
        let name = name.filter(|name| !name.is_empty());
        (name.map_or(default, String::as_str), "Redis", IMPORT)
    });
    let found = of_redis
        .chain(OF_PIKA.map(|name| (name, "Pika", COPY)))
        .map(|(name, product, remedy)| (directory.join(name), product, remedy))
        .find(|(path, ..)| has_content(path));
    let Some((path, product, remedy)) = found else {
        return Ok(None);
    };
    let problem = format!(
        "`{}` is data of {product}, which Tandem does not load",
        path.display()
    );
    match origin {
        // A replica gets its data from the primary.
        Some(origin) if is_new && config.replicaof.is_none() => Err(ConfigError::Combination {
            origin: origin.clone(),
            problem,
            remedy: remedy.to_owned(),
        }),
        Some(_) => Ok(Some(format!("{problem}; move it away"))),
        None => Ok(Some(format!("{problem}; to use it, {remedy}"))),
    }
}

fn has_content(path: &Path) -> bool {
    match path.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => path.metadata().is_ok_and(|file| file.len() > 0),
    }
}
