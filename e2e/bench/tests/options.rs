//! The benchmark refuses wrong options before it begins a long run.

use std::process::Command;

#[test]
fn a_share_above_a_hundred_percent_is_refused() {
    for option in ["--ttl-percent", "--overwrite-percent"] {
        let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
        let output = bench.args(["scale", option, "101"]).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains("invalid value '101'"), "{errors}");
    }
}
