# shellcheck shell=bash
# The step `figures` of `.ci/run`, which measures the tables of docs/reference/performance.md. It judges no result.

# One function `measure_NAME` for each section of the page, in its order.
TABLES=(durable quorum throughput commands applications documents latency memory replication strings collections
    overwrites transfers outages distance operator)
TABLE_LIMIT_SECONDS=1800

bench() {
    timeout $TABLE_LIMIT_SECONDS "$CARGO_TARGET_DIR/release/bench" --tandem "$TANDEM_BINARY" \
        --redis "$TANDEM_REDIS8_SERVER" --bullmq "$WORK" "$@"
}

measure_durable() { bench --keys 100000 --rounds 5 durable; }

measure_quorum() { bench --quick --keys 100000 --rounds 5 quorum; }

measure_throughput() { bench --quick --only throughput; }

measure_commands() { bench --quick --peer "$TANDEM_VALKEY_SERVER" --only commands --pipeline 16; }

measure_applications() { bench --quick --peer "$TANDEM_VALKEY_SERVER" --only applications; }

measure_documents() { bench --quick --pipeline 1 modules --kvrocks "$TANDEM_KVROCKS_SERVER"; }

measure_latency() { bench --quick --rounds 1 --only latency; }

measure_memory() { bench --quick --rounds 1 --only memory --only collections; }

measure_replication() { bench --quick --only lag --only resync --resync-value 100; }

measure_strings() { bench --keys 4000000 --rows none disk --kvrocks "$TANDEM_KVROCKS_SERVER" --seconds 5; }

measure_collections() { bench cold-collections --kvrocks "$TANDEM_KVROCKS_SERVER" --seconds 8; }

measure_overwrites() { bench --keys 3000000 overwrite --kvrocks "$TANDEM_KVROCKS_SERVER"; }

measure_transfers() {
    bench --no-pin --keys 500000 rejoin --kvrocks "$TANDEM_KVROCKS_SERVER"
    bench --no-pin --keys 500000 merge
    bench --no-pin --keys 200000 distance
}

# measure_on_cluster FILTER...: runs these stories one at a time.
measure_on_cluster() {
    [ "${TANDEM_CLUSTER-}" ] || start_cluster cluster
    cargo_test --features cluster --test cluster -- --ignored --nocapture --test-threads 1 "$@"
}

measure_outages() {
    measure_on_cluster unattended::
    TANDEM_MEASURE=3 TANDEM_MEASURE_KIND='process kill' measure_on_cluster measure_outages
    TANDEM_MEASURE=3 TANDEM_MEASURE_KIND=hang measure_on_cluster measure_outages
    TANDEM_MEASURE=3 measure_on_cluster measure_hub_cluster
}

measure_distance() {
    e2e/zones/measure.py "$TANDEM_BINARY" 30
    e2e/zones/measure.py "$TANDEM_BINARY" 100
    e2e/zones/measure.py "$TANDEM_BINARY" 300 --election-timeout 3000
}

measure_operator() { TANDEM_SCALE=100 TANDEM_SCALE_SECONDS=20 measure_on_cluster many_resources; }

step_figures() {
    local table tables
    [ "${TANDEM_BINARY-}" ] || fail "set TANDEM_BINARY to the program of a release, which .ci/release builds"
    read -ra tables <<<"${TANDEM_TABLES:-${TABLES[*]}}"
    for table in "${tables[@]}"; do
        is_one_of "$table" "${TABLES[@]}" || fail "there is no table '$table': use ${TABLES[*]}"
    done
    install_gate_tools
    install_kvrocks
    install_from_debian iptables iptables
    cp e2e/clients/node/package.json "$WORK"
    retry npm install --silent --ignore-scripts --no-audit --omit=optional --prefix "$WORK"
    # Outages are measured with the default timeouts.
    unset TANDEM_CI
    cargo build --locked --release --package tandem-bench
    for table in "${tables[@]}"; do
        echo "==== $table, after $SECONDS s"
        "measure_$table"
    done
}
