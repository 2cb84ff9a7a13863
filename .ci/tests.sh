# shellcheck shell=bash
# The steps of `.ci/run` that test without a cluster.

# The reason of an `#[ignore]` says when the test runs. Every reason must be in one of these lists.
IN_GATE=(
    long "needs redis-server" "needs Redis 8 and Valkey 9" "needs strace" "needs helm" "needs promtool"
    "needs a mount namespace" "needs IPv6" "needs two cores"
)
BEFORE_RELEASE=(
    slow "slow, and needs a mount namespace" "needs Go" "needs Go and a network namespace" "needs SeaweedFS"
    "needs Azurite" "needs Kvrocks"
)
ELSEWHERE=(
    "needs a cluster" "needs a cluster and Go" "needs a cluster and helm" "needs a cluster and TANDEM_MEASURE"
    "needs a cluster and TANDEM_PREVIOUS_IMAGE" "needs TANDEM_PREVIOUS_BINARY" "needs TANDEM_SOAK_MINUTES"
)

# The test programs that `list_ignored` and `run_ignored` look at.
TARGETS=(--tests)
# The options of every build. The gate has none, so that it tests the build of the README.
BUILD_OPTIONS=()

# cargo_test ARGUMENT...: always selects the whole workspace, because other features would be compiled again.
cargo_test() { cargo test --workspace --locked "${BUILD_OPTIONS[@]}" "$@"; }

# Selects the optimised build, which repays its cost in checks that run for hours.
optimise() {
    BUILD_OPTIONS=(--config .ci/profile.toml)
    export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/optimised
}

# Like `optimise`, for steps whose time is spent in the program, and not in the tests.
optimise_program() { [ "${TANDEM_BINARY-}" ] || optimise; }

# Sets `$PROGRAM` to the given program, or links one statically, as in the image. Only the last crate of the tests' build
# is compiled again.
make_static_program() {
    PROGRAM=${TANDEM_BINARY-}
    [ -z "$PROGRAM" ] || return 0
    cargo rustc --locked "${BUILD_OPTIONS[@]}" --package tandem --bin tandem -- -C target-feature=+crt-static
    PROGRAM=$CARGO_TARGET_DIR/static/tandem
    install -D "$CARGO_TARGET_DIR/debug/tandem" "$PROGRAM"
}

# Lists `NAME<tab>REASON` of each ignored test in `$WORK/ignored`. Fails if one has an unknown reason, or cannot be
# selected by its name.
list_ignored() {
    local name reason
    cargo_test "${TARGETS[@]}" --no-run --quiet
    # With `--bench`, the harness prints the reasons and runs no test.
    cargo_test "${TARGETS[@]}" -- --ignored --bench 2>/dev/null |
        sed -n 's/^test \([^ ]*\).* \.\.\. ignored\(, \)\?/\1\t/p' >"$WORK/ignored"
    name=$(cut -f 1 "$WORK/ignored" | sort | uniq -d)
    [ -z "$name" ] || fail "ignored tests are selected by name, so rename those that share one: $name"
    while IFS=$'\t' read -r name reason; do
        is_one_of "$reason" "${IN_GATE[@]}" "${BEFORE_RELEASE[@]}" "${ELSEWHERE[@]}" ||
            fail "$name is ignored with the unknown reason '$reason': add it to a list in .ci/tests.sh"
    done <"$WORK/ignored"
}

# select_ignored REASON...: sets `names` to the tests that are ignored for these reasons.
select_ignored() {
    local reason
    names=()
    for reason in "$@"; do
        grep -q $'\t'"$reason\$" "$WORK/ignored" || fail "no test has the reason '$reason': remove it from .ci/tests.sh"
        mapfile -t -O ${#names[@]} names < <(sed -n "s/\t$reason\$//p" "$WORK/ignored")
    done
}

# expect_passed COUNT: fails unless the last run has passed this many tests.
expect_passed() {
    local passed
    passed=$(total passed "$WORK/last.log")
    [ "$passed" = "$1" ] || fail "$1 tests were selected, but $passed passed"
}

# Copies the output of a run of tests to `$WORK/last.log`, and adds it to `$WORK/tests.log`.
record() { tee "$WORK/last.log" | tee -a "$WORK/tests.log"; }

# run_ignored NAME...: runs these tests, one test program after the other.
run_ignored() {
    [ $# -gt 0 ] || fail "no ignored test was selected"
    cargo_test "${TARGETS[@]}" --no-fail-fast -- --ignored --exact "$@" 2>&1 | record
    expect_passed $#
}

# run_together REASON...: runs the tests that are ignored for these reasons, each in a network namespace of its own.
run_together() {
    local names
    install_from_conda cargo-nextest=0.9.132 -- bin/cargo-nextest
    install_from_debian iproute2 ip
    list_ignored
    select_ignored "$@"
    cargo nextest run --workspace --locked "${BUILD_OPTIONS[@]}" --config-file .ci/nextest.toml --color never \
        --run-ignored only -- --exact "${names[@]}" 2>&1 | record
    expect_passed ${#names[@]}
}

# Installs what the tests of `IN_GATE` need.
install_gate_tools() {
    install_from_debian redis-server redis-server
    # These two stay off PATH, where the other tests find Debian's Redis.
    install_from_conda redis-server=8.8 --
    install_from_conda valkey-server=9.1 --
    export TANDEM_REDIS8_SERVER=$TOOLS/redis-server/bin/redis-server
    export TANDEM_VALKEY_SERVER=$TOOLS/valkey-server/bin/valkey-server
    install_from_debian strace strace
    install_helm
    # Since Debian 13, promtool has a package of its own.
    unpack_from_debian promtool prometheus -- promtool
}

install_kvrocks() {
    install_from_conda kvrocks=2.14 --
    export TANDEM_KVROCKS_SERVER=$TOOLS/kvrocks/bin/kvrocks
}

# Installs what the tests of `BEFORE_RELEASE` need in addition.
install_release_tools() {
    install_from_conda seaweedfs=4.18 -- bin/weed
    install_from_npm azurite azurite@3.38.0
    link_programs "$TOOLS/azurite" node_modules/.bin/azurite-blob
    install_kvrocks
    install_from_debian iptables iptables-restore
    (cd e2e/porcupine && retry go mod download)
}

step_build() { cargo_test --no-run; }

step_test() { cargo_test --no-fail-fast 2>&1 | record; }

step_long() {
    local names
    install_gate_tools
    run_together "${IN_GATE[@]}"
    switch_to_helm_4
    select_ignored "needs helm"
    TARGETS=(--test charts)
    run_ignored "${names[@]}"
}

step_clients() {
    local status=0
    install_from_debian strace strace
    install_from_debian iproute2 ip
    make_static_program
    e2e/static/run "$PROGRAM" || status=1
    LANGUAGES=python e2e/clients/run "$PROGRAM" server 2>&1 | tee "$WORK/clients.log" || status=1
    return $status
}

step_seeds() {
    local first=$((SRANDOM % 100000000))
    optimise
    install_gate_tools
    export TANDEM_THOROUGH=1 PROPTEST_RNG_SEED=$first
    echo "PROPTEST_RNG_SEED=$first TANDEM_SIM_FIRST=$first"
    cargo_test --no-fail-fast 2>&1 | record
    run_together "${IN_GATE[@]}"
    TANDEM_SIM_FIRST=$first TANDEM_SIM_SECONDS=${TANDEM_SIM_SECONDS:-600} cargo_test --test seeds every_seed 2>&1 | record
    expect_passed 1
}

step_slow() {
    optimise
    install_gate_tools
    install_release_tools
    install_from_debian xfsprogs xfs_io
    (cd e2e/porcupine && go test -count=1 .)
    TANDEM_THOROUGH=1 run_together "${BEFORE_RELEASE[@]}"
}

# under_valgrind ARGUMENT...: runs these tests, and fails if there are none. Leaks do not count.
under_valgrind() {
    local runner="valgrind --quiet --error-exitcode=99 --fair-sched=yes --suppressions=$PWD/.ci/valgrind.supp"
    cargo_test --config "target.'cfg(unix)'.runner = '$runner'" "$@" 2>&1 | record
    [ "$(total passed "$WORK/last.log")" -gt 0 ] || fail "no test has run for: $*"
}

step_valgrind() {
    install_from_debian valgrind valgrind
    under_valgrind --lib -- lua:: aio:: crew:: prefetch::
    under_valgrind --test sandbox
    under_valgrind --test server -- --include-ignored direct_reads::
}

step_libraries() {
    local status=0
    optimise_program
    install_from_debian redis-tools redis-benchmark
    install_from_debian chromium chromium
    install_from_debian maven mvn
    make_static_program
    e2e/clients/run "$PROGRAM" server 2>&1 | tee "$WORK/clients.log" || status=1
    e2e/guided/train "$PROGRAM" 200 || status=1
    e2e/page/run "$PROGRAM" || status=1
    return $status
}
