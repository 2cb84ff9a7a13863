//! The cost of storing a script does not depend on the scripts that are stored already.

use super::counting::Account;
use crate::elections::{prepare, start};
use crate::support::{Site, until};
use tandem_support::child::isolated;

const MIB: usize = 1 << 20;

fn load_everywhere(sites: &[Site], body: &str) {
    let digest = sites[0].client().text(&["SCRIPT", "LOAD", body]);
    for site in sites {
        until("the instance has the script", || {
            site.tool().line(&format!("SCRIPT EXISTS {digest}")) == "[1]"
        });
    }
}

#[test]
#[ignore = "long"]
fn no_instance_reads_the_stored_scripts_for_a_new_one() {
    isolated(|| {
        let mut sites = prepare::<3>();
        for site in &mut sites {
            // Both read all stored data, at times of their own.
            site.configure(&["--scrub-rate", "0", "--audit-rate", "0"]);
        }
        let sites = start(sites);
        for n in 0..8 {
            load_everywhere(&sites, &format!("return {n} --{}", "x".repeat(MIB)));
        }
        load_everywhere(&sites, "return 8");
        let account = Account::open();
        load_everywhere(&sites, "return 9");
        assert!(account.peak() < 6 * MIB, "{} bytes", account.peak());
    });
}
