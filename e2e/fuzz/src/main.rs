//! The libFuzzer program. `TANDEM_FUZZ_TARGET` selects the target, and `TANDEM_FUZZ_CORPUS` names the directory that
//! receives its initial inputs.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};
use tandem_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("TANDEM_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target.expect("TANDEM_FUZZ_TARGET should name a target of e2e/fuzz/src/targets.rs")
});

fn write_corpus() {
    let Some(directory) = env::var_os("TANDEM_FUZZ_CORPUS") else {
        return;
    };
    let regressions = TARGET.regressions().into_iter().map(|(_, input)| input);
    for (index, input) in (TARGET.seeds)().into_iter().chain(regressions).enumerate() {
        let path = Path::new(&directory).join(format!("seed-{index}"));
        fs::write(path, input).expect("the corpus directory should be writable");
    }
}

libfuzzer_sys::fuzz_target!(init: write_corpus(), |input: &[u8]| {
    TARGET.run(input);
});
