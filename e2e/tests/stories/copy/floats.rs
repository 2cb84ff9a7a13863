//! Comparisons of documents whose floats Redis has rounded.

use anyhow::{Result, ensure};
use tandem_e2e::story::{Server, Story};

use super::{compare, run_all};

#[test]
fn rounded_floats_are_equal() -> Result<()> {
    let _story = Story::begin();
    let servers = [Server::start(&[])?, Server::start(&[])?];
    let [source, target] = servers.each_ref().map(Server::instance);
    let rounded = [
        "JSON.SET same $ [0.9153373983569388,[0.1]]",
        "JSON.SET changed $ [0.915337398356]",
        "JSON.SET expiring $ 0.9153373983569388",
        "EXPIRE expiring 1000",
    ];
    let exact = [
        "JSON.SET same $ [0.9153373983569387,[0.10000000149011612]]",
        "JSON.SET changed $ [0.915337398357]",
        "JSON.SET expiring $ 0.9153373983569387",
    ];
    run_all(source, &rounded)?;
    run_all(target, &exact)?;
    let (code, text) = compare(source, target)?;
    let lines = [
        "different: changed",
        "different: expiring",
        "2 keys differ, 3 were read",
    ];
    ensure!(
        code == 3 && lines.iter().all(|line| text.contains(line)),
        text
    );
    Ok(())
}
