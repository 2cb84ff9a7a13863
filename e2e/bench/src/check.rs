//! Loads keys into a server, and checks that it still has them.

use anyhow::{Context, Result, ensure};
use tandem_proto::Value;

use super::load::Load;
use super::request::{Operation, Order, Requests, Values, key_name};
use super::server::Server;
use tandem_e2e::client::Client;

/// Number of keys whose values are compared.
const SAMPLES: usize = 1000;

/// Loads `count` keys with one SET each, and returns the SETs per second.
pub fn load_keys(server: &Server, count: u64, value_bytes: usize) -> Result<f64> {
    load_range(server, Operation::Set, 0..count, value_bytes)
}

/// Loads `count` keys with values that cannot be compressed, and returns those values.
pub fn load_incompressible(server: &Server, count: u64, value_bytes: usize) -> Result<Values> {
    let values = || Values::incompressible(value_bytes, 1);
    let requests = Requests::new(Operation::Set, value_bytes).with_values(values());
    load_each(server, &requests, 0..count)?;
    Ok(values())
}

/// Loads each number of a range once, and returns the commands per second.
pub fn load_range(
    server: &Server,
    operation: Operation,
    numbers: std::ops::Range<u64>,
    value_bytes: usize,
) -> Result<f64> {
    load_each(server, &Requests::new(operation, value_bytes), numbers)
}

/// Sends one request for each number, and returns the commands per second.
pub fn load_each(
    server: &Server,
    requests: &Requests,
    numbers: std::ops::Range<u64>,
) -> Result<f64> {
    let order = Order::Each {
        next: numbers.start,
        end: numbers.end,
    };
    let load = Load {
        pipeline: 16,
        ..Load::new(server.address(), requests, order)
    };
    Ok(server.serve(load)?.rate())
}

/// Returns the number of keys.
pub fn key_count(client: &mut Client) -> Result<u64> {
    let reply = client.ask(["DBSIZE"])?;
    let count = reply.as_integer().context("DBSIZE is no number")?;
    Ok(count as u64)
}

/// Compares a thousand random values of the `count` loaded keys with the values that were written.
pub fn samples_are_whole(client: &mut Client, count: u64, values: &Values) -> Result<()> {
    let mut random = fastrand::Rng::with_seed(count);
    let sample: Vec<u64> = (0..SAMPLES).map(|_| random.u64(..count)).collect();
    for &index in &sample {
        client.queue(["GET", &key_name(index)]);
    }
    client.flush()?;
    let mut wrong = 0;
    for &index in &sample {
        match client.read()? {
            Value::Bulk(value) if value == values.of(index) => {}
            _ => wrong += 1,
        }
    }
    ensure!(
        wrong == 0,
        "{wrong} of {SAMPLES} values are not what was loaded"
    );
    Ok(())
}
