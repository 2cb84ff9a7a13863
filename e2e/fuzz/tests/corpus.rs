//! Replays the seeds and the saved inputs of all fuzz targets, without libFuzzer.

use std::path::Path;
use tandem_fuzz::TARGETS;

#[test]
fn every_seed_is_accepted() {
    for target in TARGETS {
        let seeds = (target.seeds)();
        assert!(!seeds.is_empty(), "{} has no seeds", target.name);
        for seed in seeds {
            let shown = seed.escape_ascii();
            assert!(target.run(&seed), "{} rejects {shown}", target.name);
        }
    }
}

#[test]
fn truncated_and_altered_seeds_reveal_no_fault() {
    for target in TARGETS {
        let mut rejected = 0;
        for seed in (target.seeds)() {
            for at in (0..seed.len()).step_by(seed.len() / tandem_support::tier::size(8, 32) + 1) {
                let mut altered = seed.clone();
                altered[at] ^= 1 << (at % 8);
                for input in [&seed[..at], &altered] {
                    rejected += usize::from(!target.run(input));
                }
            }
        }
        assert!(rejected > 0, "{} accepts every input", target.name);
    }
}

#[test]
fn saved_inputs_reveal_no_fault() {
    let mut replayed = 0;
    for target in TARGETS {
        let inputs = target.regressions();
        replayed += usize::from(!inputs.is_empty());
        for (path, input) in inputs {
            println!("{}", path.display());
            target.run(&input);
        }
    }
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    let directories = corpus.read_dir().unwrap().count();
    assert_eq!(replayed, directories, "a directory belongs to no target");
}

#[test]
fn a_random_library_without_state_repeats_its_result() {
    let target = TARGETS.iter().find(|target| target.name == "captures");
    let target = target.expect("a target");
    for seed in 0..3000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let letters: String = (0..=seed % 6).map(|_| random.lowercase()).collect();
        assert!(target.run(letters.as_bytes()), "{letters}");
    }
}
