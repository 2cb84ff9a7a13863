//! A cluster that is restored beside its original, with its Duplication and its invitation.

use tandem_e2e::client::wait_for;
use tandem_e2e::process::ScratchDirectory;
use tandem_e2e::story::Story;

use super::Site;
use crate::support::HEAL_TIMEOUT;

fn arrives(key: &str, from: &Site, to: &Site) {
    let arrived = || {
        from.rw.ask::<()>(&["SET", key, "1"])?;
        to.rw.ask::<Option<String>>(&["GET", key])
    };
    wait_for(key, HEAL_TIMEOUT, arrived).unwrap();
}

#[test]
#[ignore = "long"]
fn a_copy_replaces_its_original_only_with_a_new_key() {
    let _story = Story::begin();
    let (bj, mut tj) = (Site::pair(0), Site::pair(0));
    let line = bj.line();
    bj.invite(&tj, &line, "");
    tj.wait_for("Streaming");
    arrives("before", &bj, &tj);

    let directory = ScratchDirectory::new(None).unwrap();
    let file = directory.path().join("manifest.yaml");
    std::fs::copy(&tj.file, &file).unwrap();
    let local = tj.local.start_copy(&file).unwrap();
    let started = || Ok((local.server_processes().len() == 2).then_some(()));
    wait_for("the instances of the copy", HEAL_TIMEOUT, started).unwrap();
    local.wait_until_ready().unwrap();
    let copy = Site {
        rw: local.service("rw").unwrap(),
        local,
        file,
        _directory: directory,
    };
    copy.wait_until("the reason", |status| {
        let conditions = status["conditions"].to_string();
        conditions.contains("the key belongs to the original")
    });
    arrives("after", &bj, &tj);
    assert!(!copy.rw.ask::<bool>(&["EXISTS", "after"]).unwrap());

    tj.local.stop().unwrap();
    for site in [&bj, &copy] {
        site.edit(|text| {
            let (_, rest) = text.split_once(" key: ").unwrap();
            text.replace(rest.lines().next().unwrap(), &"ab".repeat(32))
        });
    }
    arrives("renewed", &bj, &copy);
    arrives("back", &copy, &bj);
}
