# shellcheck shell=bash
# The steps of `.ci/run` that need a cluster. Each creates the built-in one, and deletes it when it ends.

# The release from which `upgrades` starts if no earlier commit has a tag.
LAST_UNTAGGED_RELEASE=a2c6e04f

# start_cluster SUITE...: lists the stories of these suites in `$WORK/ignored`, and starts a cluster with this build.
start_cluster() {
    install_helm
    install_from_conda kubernetes-server=1.34 kubernetes-client=1.34 etcd=3.4 runc=1.4 cni-plugins=1.3 coredns=1.8 -- \
        bin/{kube-apiserver,kube-controller-manager,kube-scheduler,kubelet,kube-proxy,kubectl,etcd,runc,coredns} \
        lib/cni/{ptp,loopback,host-local,portmap}
    unpack_from_debian containerd -- containerd containerd-shim-runc-v2 ctr
    # shellcheck disable=SC2034 # .ci/run reads it
    TARGETS=(--features cluster "${@/#/--test=}")
    check_ignored
    link_static_program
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

step_cluster() {
    # The tests of the stories' own tools, which need no cluster.
    cargo_test --features cluster --lib --test cluster -- cluster:: foreign_cluster:: scale:: 2>&1 | tee -a "$WORK/tests.log"
    start_cluster cluster
    run_stories 'name ~ /^smoke::/ && reason == "needs a cluster"'
}

step_stories() {
    local part=${TANDEM_PART:-1/1}
    [[ $part =~ ^[1-9][0-9]*/[1-9][0-9]*$ && ${part%/*} -le ${part#*/} ]] || fail "TANDEM_PART must be like 2/6, not '$part'"
    (cd e2e/porcupine && retry go mod download)
    start_cluster cluster charts
    # All parts must count the stories in the same order.
    LC_ALL=C sort -o "$WORK/ignored" "$WORK/ignored"
    run_stories "reason ~ /^needs a cluster/ && reason !~ /TANDEM_(MEASURE|PREVIOUS_IMAGE)/ && name !~ /^driver::/ &&
        count++ % ${part#*/} + 1 == ${part%/*}"
}

step_upgrades() {
    local previous
    previous=$(git describe --tags --abbrev=0 --match 'v*' HEAD^ 2>/dev/null) || previous=$LAST_UNTAGGED_RELEASE
    echo "the previous release is $previous"
    mkdir "$WORK/previous"
    git archive "$previous" | tar --extract --directory "$WORK/previous"
    CARGO_TARGET_DIR=$WORK/previous/target "$WORK/previous/e2e/cluster/image" \
        --name tandem:previous --out "$WORK/previous.tar" --no-load
    rm -rf "$WORK/previous"
    start_cluster cluster
    timeout 300 e2e/cluster/image --load "$WORK/previous.tar"
    TANDEM_PREVIOUS_IMAGE=tandem:previous run_stories 'reason ~ /TANDEM_PREVIOUS_IMAGE/'
}

step_driver() {
    start_cluster cluster
    TANDEM_DRIVER_MINUTES=${TANDEM_DRIVER_MINUTES:-60} run_stories 'name ~ /^driver::/'
}
