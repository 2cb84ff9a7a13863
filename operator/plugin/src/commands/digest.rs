//! `kubectl tandem digest`: whether all instances hold the same data, even while clients write.
//!
//! Each instance is [compared](Comparison) with the first one that answers, in every database that either has.

use std::collections::BTreeSet;
use std::time::Duration;

use tandem_operator_core::error::chain;
use tandem_operator_core::tools::compare::{Comparison, Side, Verdict};
use tandem_operator_core::view;
use tandem_proto::status::SYSTEM_DATABASE;

use crate::cluster::api::Cluster;
use crate::cluster::tunnel::Tunnel;
use crate::error::Error;
use crate::previous;

/// Compares the instances and prints the result. `timeout` is the longest wait for an instance that is behind.
pub(crate) async fn run(cluster: &Cluster, name: &str, timeout: Duration) -> Result<(), Error> {
    let resource = cluster.resource(name).await?;
    let access = cluster.access(&resource).await?;
    let pods = cluster.pods();
    let (mut tunnels, mut silent) = (Vec::new(), Vec::new());
    for member in resource.status.iter().flat_map(|status| &status.members) {
        // Port forwarding succeeds even if the pod is not running, so send a first command.
        let opened = match Tunnel::open(&pods, &member.name, &access).await {
            Ok(mut tunnel) => tunnel.status().await.map(|_| tunnel),
            Err(error) => Err(error),
        };
        match opened {
            Ok(tunnel) => tunnels.push(tunnel),
            Err(error @ (Error::Forbidden { .. } | Error::NotInstalled)) => return Err(error),
            Err(error) => silent.push((&member.name, error)),
        }
    }
    let Some((first, others)) = tunnels.split_first_mut() else {
        let error = silent.into_iter().next().map(|(_, error)| error);
        return Err(error.unwrap_or_else(|| Error::NoStatus(name.into())));
    };
    let (mut different, mut behind) = (Vec::new(), Vec::new());
    for other in others {
        let pair = format!("{} and {}", first.instance, other.instance);
        match compare(first, other, timeout).await? {
            Verdict::Equal => {}
            Verdict::Behind => behind.push(pair),
            Verdict::Different => different.push(pair),
        }
    }
    for (instance, error) in &silent {
        view::put(&format!("{instance} was skipped: {}\n", chain(error)));
    }
    if !different.is_empty() {
        return Err(Error::Different(different.join(", ")));
    }
    if !behind.is_empty() {
        let state = format!("{} have not exchanged their writes", behind.join(", "));
        return Err(Error::Deadline {
            waited: timeout,
            state,
        });
    }
    if let Some((_, error)) = silent.into_iter().next() {
        return Err(error);
    }
    view::put("equal\n");
    Ok(())
}

/// Returns the worst verdict of the databases of two instances.
async fn compare(
    here: &mut Tunnel,
    there: &mut Tunnel,
    timeout: Duration,
) -> Result<Verdict, Error> {
    view::put(&format!(
        "{} (here) and {} (there):\n",
        here.instance, there.instance
    ));
    let statuses = [here.status().await?, there.status().await?];
    let databases = statuses.iter().flat_map(|status| &status.databases);
    let mut numbers: BTreeSet<u32> = databases
        .map(|it| it.selected_as.unwrap_or(it.database.0))
        .collect();
    if statuses.iter().any(previous::refuses_system_slices) && numbers.remove(&SYSTEM_DATABASE.0) {
        view::put("users and functions are not compared with release 0.3.0\n");
    }
    let mut worst = Verdict::Equal;
    for number in numbers {
        let comparison = Comparison {
            here: Side(&mut here.connection, number),
            there: Side(&mut there.connection, number),
            timeout,
        };
        let verdict = comparison.run().await.map_err(|error| Error::Ask {
            instance: format!("{} and {}", here.instance, there.instance),
            source: error.into(),
        })?;
        worst = worst.max(verdict);
        // Each further database would wait as long.
        if verdict == Verdict::Behind {
            break;
        }
    }
    Ok(worst)
}
