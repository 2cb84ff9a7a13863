//! `bench`: compares Redis and Tandem, and prints each row of the table as soon as it is measured.

use std::io::Write;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Parser;
use tandem_bench::cores::{self, Side};
use tandem_bench::table::Table;
use tandem_bench::{
    Comparison, Section, Settings, applications, cold_collections, collections, commands, device,
    disk, distance, durable, host, instructions, keeping_up, lag, latency, memory, merge, modules,
    overwrite, queue, quorum, rejoin, restart, resync, throughput,
};
use tandem_e2e::process::clean_up_on_exit;

/// Measures a section and adds its rows.
type Run = fn(&Settings, &mut Table);

const SECTIONS: [(Section, Run); 10] = [
    (Section::Throughput, throughput::run),
    (Section::Memory, memory::run),
    (Section::Commands, commands::run),
    (Section::Applications, applications::run),
    (Section::Latency, latency::run),
    (Section::Collections, collections::run),
    (Section::Queue, queue::run),
    (Section::Lag, lag::run),
    (Section::Resync, resync::run),
    (Section::Restart, restart::run),
];

fn main() -> Result<()> {
    let settings = Settings::parse();
    if let Some(Comparison::Device { image, write_us }) = &settings.comparison {
        return device::run(image, Duration::from_micros(*write_us));
    }
    ensure!(
        settings.comparison.is_none() || settings.only.is_empty(),
        "this comparison has no sections: leave out --only"
    );
    let has_peers = settings.wants(Section::Commands) || settings.wants(Section::Applications);
    ensure!(
        settings.peer.is_empty() || (settings.comparison.is_none() && has_peers),
        "only the sections `commands` and `applications` have several baselines: leave out --peer"
    );
    clean_up_on_exit()?;
    let mut table = Table::default();
    writeln!(std::io::stdout(), "{}", host::header(&settings))?;
    if !settings.no_pin {
        cores::keep_to(Side::Load)?;
    }
    match &settings.comparison {
        Some(Comparison::Quorum) => {
            table.begin("baseline", "quorum");
            return quorum::run(&settings, &mut table);
        }
        Some(Comparison::Durable { write_us }) => {
            writeln!(
                std::io::stdout(),
                "Each server has its own ext4, on a loop device over FUSE whose writes take {write_us} us and overlap.\n"
            )?;
            table.begin("baseline", "always");
            durable::run(&settings, &mut table);
            return Ok(());
        }
        Some(Comparison::KeepingUp) => {
            table.begin("primary accepts", "replica applies");
            keeping_up::run(&settings, &mut table);
            return Ok(());
        }
        Some(Comparison::Disk(disk)) => {
            table.begin("Kvrocks", "Tandem");
            return disk::run(&settings, disk, &mut table);
        }
        Some(Comparison::ColdCollections(options)) => {
            table.begin("Kvrocks", "Tandem");
            return cold_collections::run(&settings, options, &mut table);
        }
        Some(Comparison::Overwrite(options)) => {
            table.begin("Kvrocks", "Tandem");
            return overwrite::beside_kvrocks(&settings, options, &mut table);
        }
        Some(Comparison::Scale(options)) => {
            table.begin("a tenth", "full size");
            return overwrite::beside_a_tenth(&settings, options, &mut table);
        }
        Some(Comparison::Rejoin(options)) => {
            table.begin("Kvrocks", "Tandem");
            return rejoin::run(&settings, options, &mut table);
        }
        Some(Comparison::Merge(options)) => {
            table.begin("before", "during the merge");
            return merge::run(&settings, options, &mut table);
        }
        Some(Comparison::Distance(options)) => {
            table.begin("no delay", &format!("{} ms", options.round_trip_ms));
            distance::run(&settings, options, &mut table);
            return Ok(());
        }
        Some(Comparison::Modules { .. }) => {
            table.begin("Kvrocks", "Tandem");
            return modules::run(&settings, &mut table);
        }
        Some(Comparison::Instructions(options)) => {
            table.begin("saved", "now");
            return instructions::run(&settings, options, &mut table);
        }
        None | Some(Comparison::Device { .. }) => table.begin("Redis", "Tandem"),
    }
    for (section, run) in SECTIONS {
        if settings.wants(section) {
            match settings.ensure_time() {
                Ok(()) => run(&settings, &mut table),
                Err(error) => table.add_not_available(&format!("{section:?}"), &error),
            }
        }
    }
    Ok(())
}
