//! Shards of the previous release are upgraded while a client writes, and can be resharded afterwards.

mod aged;

use tandem_e2e::cluster::deployed::HEAL_LIMIT;
use tandem_e2e::cluster::{Stage, wait_until};

use super::{Client, apply, delete, resize, spec_of, template};
use crate::upgrade::{SERVERS, all_run, change_operator, install_previous};

#[test]
#[ignore = "needs a cluster and TANDEM_PREVIOUS_IMAGE"]
fn a_sharded_cluster_is_upgraded_and_then_grows() {
    let stage = Stage::begin("upgrade shards").unwrap();
    let (operator, [previous, current]) = install_previous(&stage).unwrap();
    let mut template = template(2);
    resize(&stage, &template, 2).unwrap();
    all_run(&stage, SERVERS, &previous).unwrap();
    let client = Client::new(&stage, None);
    client.set_all("before");

    change_operator(&stage, &operator, &current).unwrap();
    all_run(&stage, SERVERS, &previous).unwrap();
    template["image"] = current.clone().into();
    apply(&stage, &spec_of(&template, 2)).unwrap();
    let mut written = 0;
    let upgraded = wait_until("all servers are upgraded", 3 * HEAL_LIMIT, || {
        client.expect(&["SET", &format!("during-{written}"), "kept"], "OK");
        written += 1;
        all_run(&stage, SERVERS, &current)
    });
    upgraded.unwrap();
    stage.says(format_args!("{written} writes during the upgrade"));

    resize(&stage, &template, 3).unwrap();
    client.check_all("before");
    for number in 0..written {
        client.expect(&["GET", &format!("during-{number}")], "kept");
    }
    delete(&stage);
}
