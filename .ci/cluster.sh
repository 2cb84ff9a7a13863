# shellcheck shell=bash
# The steps of `.ci/run` that need a cluster. Each creates the built-in one, and deletes it when it ends.

# shellcheck source=e2e/cluster/lib/ready_built.sh
source e2e/cluster/lib/ready_built.sh

# Release 0.3.0, from which `upgrades` starts if no earlier commit has a tag.
LAST_UNTAGGED_RELEASE=1c861426

# start_cluster SUITE...: lists the stories of these suites in `$WORK/ignored`, and starts a cluster with this build.
start_cluster() {
    install_helm
    install_cluster_programs
    TARGETS=(--features cluster "${@/#/--test=}")
    list_ignored
    make_static_program
    trap 'timeout 120 e2e/cluster/down' EXIT
    # The first `up` downloads packages, and builds the volume provisioner.
    retry timeout 900 e2e/cluster/up
    timeout 300 e2e/cluster/image --name tandem:ci --binary "$PROGRAM"
    export TANDEM_CLUSTER=1 TANDEM_IMAGE=tandem:ci
}

# run_stories CONDITION: runs the stories that meet this condition of awk on their `name` and `reason`.
run_stories() {
    local names
    mapfile -t names < <(awk -F '\t' "{ name = \$1; reason = \$2 } $1 { print name }" "$WORK/ignored")
    run_ignored "${names[@]}"
}

# Runs the README's command, and then the commands that it prints, which fail over and read an earlier value.
try_example() {
    timeout 600 e2e/cluster/try double-master --binary "$PROGRAM" | tee "$WORK/try"
    sed -n '/^Clean up/q; s/^    //p' "$WORK/try" | timeout 120 bash -e | tee "$WORK/try.log"
    grep -qx world "$WORK/try.log" || fail "the value was not read after the failover"
}

step_cluster() {
    # The tests of the stories' own tools, which need no cluster.
    cargo_test --features cluster --lib --test cluster -- cluster:: foreign_cluster:: scale:: 2>&1 | record
    [ "$(total passed "$WORK/last.log")" -gt 0 ] || fail "no test of the tools has run"
    start_cluster cluster
    run_stories 'name ~ /^smoke::/ && reason == "needs a cluster"'
    # Last, because its operator watches all namespaces.
    try_example
}

step_stories() {
    local part=${TANDEM_PART:-1/1}
    [[ $part =~ ^[1-9][0-9]*/[1-9][0-9]*$ && ${part%/*} -le ${part#*/} ]] || fail "TANDEM_PART must be like 2/6, not '$part'"
    optimise_program
    (cd e2e/porcupine && retry go mod download)
    start_cluster cluster charts
    # All parts must count the stories in the same order.
    LC_ALL=C sort -o "$WORK/ignored" "$WORK/ignored"
    run_stories "reason ~ /^needs a cluster/ && reason !~ /TANDEM_(MEASURE|PREVIOUS_IMAGE)/ && name !~ /^driver::/ &&
        count++ % ${part#*/} + 1 == ${part%/*}"
    [ "${part%/*}" = 1 ] || return 0
    switch_to_helm_4
    run_stories 'reason == "needs a cluster and helm"'
}

step_upgrades() {
    local previous
    optimise_program
    previous=$(git describe --tags --abbrev=0 --match 'v*' HEAD^ 2>/dev/null) || previous=$LAST_UNTAGGED_RELEASE
    install_from_debian jq jq
    echo "the previous release is $previous"
    mkdir "$WORK/previous"
    git archive "$previous" | tar --extract --directory "$WORK/previous"
    CARGO_TARGET_DIR=$WORK/previous/target "$WORK/previous/e2e/cluster/image" \
        --name tandem:previous --out "$WORK/previous.tar" --no-load
    # shellcheck disable=SC2034 # .ci/tests.sh reads it
    TARGETS=(--test stories)
    list_ignored
    TANDEM_PREVIOUS_BINARY=$(find "$WORK/previous/target" -path '*/debug/tandem' -type f) \
        run_stories 'reason == "needs TANDEM_PREVIOUS_BINARY"'
    rm -rf "$WORK/previous"
    start_cluster cluster
    timeout 300 e2e/cluster/image --load "$WORK/previous.tar"
    TANDEM_PREVIOUS_IMAGE=tandem:previous run_stories 'reason ~ /TANDEM_PREVIOUS_IMAGE/'
}

step_driver() {
    optimise_program
    start_cluster cluster
    TANDEM_DRIVER_MINUTES=${TANDEM_DRIVER_MINUTES:-60} run_stories 'name ~ /^driver::/'
}
