# shellcheck shell=bash
# Applies a manifest for `try`, together with the other objects that some examples need.

# check_example MANIFEST
check_example() {
    [ "$1" != "$EXAMPLES/production.yaml" ] || command -v openssl >/dev/null ||
        fail "this example needs openssl for its certificate" "install the package openssl"
}

# apply_example MANIFEST NAMESPACE: sets `kind` and `name` of its database, the `namespaces` in use, and `remote` to the
# name of the database in the second namespace, if there is one.
apply_example() {
    local file=$1 applied
    namespaces=("$2") remote=''
    create_namespace "$2"
    if [ "$1" = "$EXAMPLES/production.yaml" ]; then
        file=${work:?}/production.yaml
        prepare_production "$1" "$2" "$file"
    fi
    applied=$(kubectl apply --namespace "$2" --filename "$file" --output name)
    [[ $applied =~ (singlemaster|doublemaster|hubcluster|shardedcluster)\.tandem\.dev/([a-z0-9.-]+) ]] ||
        fail "$1 has no SingleMaster, DoubleMaster, HubCluster or ShardedCluster"
    # shellcheck disable=SC2034 # `try` reads it
    kind=${BASH_REMATCH[1]}
    name=${BASH_REMATCH[2]}
    case $1 in
        "$EXAMPLES/duplication.yaml" | "$EXAMPLES/hub-cluster-external.yaml") connect_remote "$2" "$2-tj" ;;
    esac
}

create_namespace() {
    kubectl create namespace "$1" --dry-run=client --output yaml | kubectl apply --filename - >/dev/null
}

# connect_remote NAMESPACE REMOTE_NAMESPACE: starts a DoubleMaster that plays the cluster `tj`, and invites it.
connect_remote() {
    namespaces+=("$2") remote=dm
    create_namespace "$2"
    kubectl apply --namespace "$2" --filename "$EXAMPLES/double-master.yaml" >/dev/null
    "$PROGRAMS/kubectl-tandem" invite --namespace "$1" "$name" --as bj --to tj --remote-resource "$remote" \
        --address "$name-duplication.$1.svc:9379" | kubectl apply --namespace "$2" --filename - >/dev/null
}

# prepare_production MANIFEST NAMESPACE OUT: creates the Secrets, and writes a manifest that fits a small cluster.
prepare_production() {
    local names="DNS:shop-rw,DNS:shop-rw.$2.svc,DNS:shop-ro,DNS:shop-ro.$2.svc,DNS:*.shop.$2.svc"
    say "  leaving out spec.backup, which needs a bucket, and spec.resources, which needs large nodes"
    kubectl patch --local --filename "$1" --type merge --output yaml \
        --patch '{"spec": {"backup": null, "resources": null}}' >"$3"
    kubectl get secret shop-users --namespace "$2" >/dev/null 2>&1 ||
        kubectl create secret generic shop-users --namespace "$2" >/dev/null --from-literal \
            "users.acl=user app on >$(openssl rand -hex 24) ~* &* +@all -@admin -flushall -flushdb -swapdb"
    ! kubectl get secret shop-tls --namespace "$2" >/dev/null 2>&1 || return 0
    (
        cd "$work" || exit
        request=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365)
        {
            "${request[@]}" -subj /CN=databases -keyout ca.key -out ca.crt -addext keyUsage=critical,keyCertSign &&
                "${request[@]}" -subj /CN=shop -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
                    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
                    -addext "subjectAltName=$names"
        } 2>openssl.log || fail "failed to create a certificate, which needs OpenSSL 3" "$(tail -n 3 openssl.log)"
        kubectl create secret generic shop-tls --namespace "$2" \
            --from-file tls.crt --from-file tls.key --from-file ca.crt >/dev/null
    )
}
