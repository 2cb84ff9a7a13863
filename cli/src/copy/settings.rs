//! Copies the settings and the loaded scripts of a single master to the cluster that takes over from it.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use tandem_config::{Config, primary_name};
use tandem_node::state::sharing::SHARED_SETTINGS;
use tandem_operator_core::view;
use tandem_proto::admin::CutOverCommand;
use tandem_proto::value::Value;

use super::succession::call;
use crate::exchange::{Bytes, errors, field, words};
use crate::keyspace::remote::Remote;

/// Copies the settings that shards share, except those in `kept` and those that the target has changed.
pub(super) async fn copy_settings(
    source: &mut Remote,
    target: &mut Remote,
    kept: &[String],
) -> Result<()> {
    let mut command = vec!["CONFIG", "GET"];
    command.extend(SHARED_SETTINGS);
    let replies = [source.call(&command).await?, target.call(&command).await?];
    if let Some(refusal) = errors(&replies).next() {
        view::complain(&format!("warning: settings are not copied: {refusal}\n"));
        return Ok(());
    }
    let defaults = Config::default();
    for key in SHARED_SETTINGS {
        let values = replies
            .each_ref()
            .map(|it| field(it, key).and_then(Value::as_str));
        let [Some(wanted), Some(present)] = values else {
            continue;
        };
        if wanted == present {
            continue;
        }
        let is_kept = kept.iter().any(|it| primary_name(it) == Some(key));
        if is_kept || defaults.get(key).as_deref() != Some(present) {
            view::put(&format!(
                "the cluster keeps {key} `{present}`; the source has `{wanted}`\n"
            ));
            continue;
        }
        let outcomes = target
            .call_each(&[b"CONFIG", b"SET", key.as_bytes(), wanted.as_bytes()])
            .await?;
        if let Some(refusal) = errors(&outcomes).next() {
            bail!("the cluster refuses the setting {key}: {refusal}");
        }
        view::put(&format!("copied the setting {key} `{wanted}`\n"));
    }
    Ok(())
}

/// Loads the scripts that are not in `copied` yet, and adds them to it.
pub(super) async fn copy_scripts(
    source: &mut Remote,
    target: &mut Remote,
    copied: &mut BTreeSet<Bytes>,
) -> Result<()> {
    let reply = call(source, CutOverCommand::Scripts).await?;
    if let Some(refusal) = reply.as_error() {
        bail!("the source does not list its scripts: {refusal}");
    }
    for body in words(reply)? {
        if copied.contains(&body) {
            continue;
        }
        let replies = target.call_each(&[b"SCRIPT", b"LOAD", &body]).await?;
        if let Some(refusal) = errors(&replies).next() {
            bail!("the cluster refuses a script: {refusal}");
        }
        copied.insert(body);
    }
    Ok(())
}
