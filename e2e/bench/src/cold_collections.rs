//! Hashes and sorted sets of eight times the memory, beside Kvrocks. Each data set has servers of its own, which run
//! one after the other in a control group.

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use tandem_e2e::usage::cpu_seconds;

use super::cgroup::Cgroup;
use super::disk::settle;
use super::figures::{self, Figure};
use super::load::{Load, LoadReport};
use super::request::{Order, Requests, Values};
use super::server::{Kind, Server};
use super::settings::{ColdSettings, Settings};
use super::table::{Better, Table};

const DATA_PER_MEMORY: u64 = 8;
/// Size of a field's value, and of a member.
const ELEMENT_BYTES: usize = 100;
/// Number of elements in each request of a load. The last digit of their names tells them apart.
const ELEMENTS_PER_REQUEST: u64 = 10;
const TIMELINE_LEN: u64 = 300;

/// A data set, with the commands that are measured on it.
struct DataSet {
    /// The word for `--rows`.
    row: &'static str,
    title: &'static str,
    /// Number of elements of each key.
    len: u64,
    load: String,
    steps: Vec<Step>,
}

struct Step {
    name: &'static str,
    request: String,
    is_write: bool,
}

impl Step {
    fn read(name: &'static str, request: &str) -> Self {
        Self {
            name,
            request: request.to_owned(),
            is_write: false,
        }
    }

    fn write(name: &'static str, request: &str) -> Self {
        Self {
            is_write: true,
            ..Self::read(name, request)
        }
    }
}

/// Appends the elements of one request to a command. `element` gets their last digit.
fn with_elements(command: &str, element: impl Fn(u64) -> String) -> String {
    let mut request = command.to_owned();
    for digit in 0..ELEMENTS_PER_REQUEST {
        write!(request, " {}", element(digit)).expect("a string takes any text");
    }
    request
}

fn hashes(row: &'static str, title: &'static str, len: u64) -> DataSet {
    let value = "^".repeat(ELEMENT_BYTES);
    DataSet {
        row,
        title,
        len,
        load: with_elements("HSET h:######## n%%%%% 1", |digit| {
            format!("f%%%%%{digit} {value}")
        }),
        steps: vec![
            Step::read("HGET", "HGET h:######## f%%%%%~"),
            Step::write("HSET", &format!("HSET h:######## f%%%%%~ {value}")),
            Step::write("HINCRBY", "HINCRBY h:######## n%%%%% 1"),
        ],
    }
}

fn timelines() -> DataSet {
    let member = "^".repeat(ELEMENT_BYTES);
    let add = format!("ZADD t:######## 1@@@@@@@@@ {member}");
    let trim = format!("ZREMRANGEBYRANK t:######## 0 -{}", TIMELINE_LEN + 1);
    DataSet {
        row: "timelines",
        title: "timelines of 30 kB",
        len: TIMELINE_LEN,
        load: with_elements("ZADD t:########", |digit| format!("%%%%%{digit} {member}")),
        steps: vec![
            Step::read("the newest 20", "ZREVRANGE t:######## 0 19"),
            Step::write("ZADD and a trim", &format!("{add}; {trim}")),
            Step::write("ZADD", &add),
        ],
    }
}

/// Measures the selected data sets. Without Kvrocks, the rows show Tandem alone.
pub fn run(settings: &Settings, options: &ColdSettings, table: &mut Table) -> Result<()> {
    let sets = [
        hashes("small", "hashes of 1 kB", 10),
        hashes("medium", "hashes of 30 kB", 300),
        hashes("large", "hashes of 50 MB", 500_000),
        timelines(),
    ];
    for set in sets.iter().filter(|set| settings.wants_row(set.row)) {
        let measure = |kind| {
            let group = Cgroup::new(options.memory_mib << 20)?;
            let server = Server::start_in(settings, kind, &group, &[])?;
            set.measure(&server, options)
        };
        let baseline = options.kvrocks.as_ref().map(|_| measure(Kind::Kvrocks));
        let baseline = baseline.transpose()?.unwrap_or_default();
        figures::compare(&baseline, measure(Kind::Tandem)?, table);
    }
    Ok(())
}

impl DataSet {
    fn measure(&self, server: &Server, options: &ColdSettings) -> Result<Vec<Figure>> {
        let data_bytes = DATA_PER_MEMORY * (options.memory_mib << 20);
        let keys = data_bytes.div_ceil(self.len * ELEMENT_BYTES as u64);
        let group = self.len / ELEMENTS_PER_REQUEST;
        let load = Step::write("load, ten elements at a time", &self.load);
        let mut figures = Vec::new();
        let mut written = 0;
        for (index, step) in [&load].into_iter().chain(&self.steps).enumerate() {
            let values = Values::incompressible(ELEMENT_BYTES, index as u64);
            let requests = Requests::parse(&step.request).in_groups(group);
            let requests = requests.with_values(values);
            let run = if index == 0 {
                Load {
                    pipeline: 16,
                    ..Load::new(server.address(), &requests, Order::each(keys * group))
                }
            } else {
                let order = Order::random(keys * group, index as u64);
                Load {
                    time_max: Some(Duration::from_secs(options.seconds)),
                    ..Load::new(server.address(), &requests, order)
                }
            };
            let (report, cpu_us) = serve(server, run)?;
            let name = format!("{}: {}", self.title, step.name);
            figures.push(Figure {
                name: format!("{name}, /s"),
                better: Better::Higher,
                value: report.rate(),
                cpu_us: Some(cpu_us),
            });
            if step.is_write {
                let before = std::mem::replace(&mut written, settle(server)?);
                figures.push(Figure {
                    name: format!("{name}, bytes written"),
                    better: Better::Lower,
                    value: (written - before) as f64 / report.requests as f64,
                    cpu_us: None,
                });
            }
        }
        Ok(figures)
    }
}

/// Runs a load. Also returns the processor microseconds of the server per request.
fn serve(server: &Server, load: Load<'_>) -> Result<(LoadReport, f64)> {
    let before = cpu_seconds(server.id())?;
    let report = server.serve(load)?;
    ensure!(report.nulls == 0, "{} elements were missing", report.nulls);
    let cpu_us = (cpu_seconds(server.id())? - before) * 1e6 / report.requests as f64;
    Ok((report, cpu_us))
}
