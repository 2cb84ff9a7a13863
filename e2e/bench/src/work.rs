//! The requests that applications send: scripts, transactions, and the jobs of a real queue.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::load::Load;
use super::request::{Order, Requests};
use super::server::Server;
use super::settings::Settings;

const RATE_LIMITER: &str = "local count = redis.call('INCR', KEYS[1])
    if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
    return count";

const SLIDING_WINDOW: &str = "local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - ARGV[1])
    local count = redis.call('ZCARD', KEYS[1])
    if count >= 10 then return 0 end
    redis.call('ZADD', KEYS[1], now, ARGV[2])
    redis.call('PEXPIRE', KEYS[1], ARGV[1])
    return 1";

/// A kind of operation.
#[derive(Debug, Clone, Copy)]
pub enum Work {
    /// Requests in the form of [`Requests::parse`], and their number in a batch.
    Commands(&'static str, usize),
    /// A script, its keys and arguments, and the number of calls in a batch.
    Script(&'static str, &'static str, usize),
    /// A `BullMQ` job, added and completed.
    Job,
}

/// The operations of applications, with their names.
pub const APPLICATIONS: [(&str, Work); 4] = [
    ("BullMQ job", Work::Job),
    (
        "Sliding window in Lua, pipeline 16",
        Work::Script(SLIDING_WINDOW, "1 window:##### 2000 ~~~~~~~~~~~~", 16),
    ),
    (
        "Rate limiter in Lua",
        Work::Script(RATE_LIMITER, "1 limit:##### 2000", 1),
    ),
    (
        "MULTI, HSET, EXPIRE, EXEC, pipeline 16",
        Work::Commands(
            "MULTI; HSET session:##### user ??????????; EXPIRE session:##### 600; EXEC",
            16,
        ),
    ),
];

impl Work {
    /// Returns how many operations take about as long as `count` single commands.
    pub fn scaled(self, count: u64) -> u64 {
        match self {
            Self::Commands(_, pipeline) | Self::Script(_, _, pipeline) => {
                count * pipeline.min(3) as u64
            }
            Self::Job => count / 10,
        }
    }

    /// Runs `count` operations on keys in this order, and returns the operations per second.
    pub fn run(
        self,
        settings: &Settings,
        server: &Server,
        order: Order,
        count: u64,
    ) -> Result<f64> {
        let (text, pipeline) = match self {
            Self::Commands(text, pipeline) => (text.to_owned(), pipeline),
            Self::Script(source, words, pipeline) => {
                let digest = server.client()?.ask(["SCRIPT", "LOAD", source])?;
                let digest = digest.as_str().context("SCRIPT LOAD returned no digest")?;
                (format!("EVALSHA {digest} {words}"), pipeline)
            }
            Self::Job => return run_jobs(settings, server, count),
        };
        let requests = Requests::parse(&text);
        let load = Load {
            // A batch is counted in commands.
            pipeline: pipeline * requests.commands as usize,
            count_max: count,
            ..Load::new(server.address(), &requests, order)
        };
        Ok(server.serve(load)?.rate() / requests.commands as f64)
    }
}

fn run_jobs(settings: &Settings, server: &Server, count: u64) -> Result<f64> {
    let directory = &settings.bullmq;
    ensure!(
        directory.join("node_modules/bullmq").exists(),
        "BullMQ is not installed; run `npm install` in `{}`",
        directory.display()
    );
    let mut node = Command::new("node");
    node.args(["--input-type=module", "--eval", include_str!("../jobs.mjs")]);
    node.args([server.port().to_string(), count.to_string()]);
    let begun = Instant::now();
    let output = node
        .current_dir(directory)
        .output()
        .context("failed to run node")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "BullMQ failed: {}", errors.trim());
    Ok(count as f64 / begun.elapsed().as_secs_f64())
}
