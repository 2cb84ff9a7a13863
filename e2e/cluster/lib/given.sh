# A cluster that already exists.

given_kubectl() {
    if command -v kubectl >/dev/null; then
        kubectl "$@"
    else
        build_missing kubernetes >&2
        "$(folder_of kubernetes)/kubectl" "$@"
    fi
}

given_up() {
    given_kubectl get --raw /readyz --request-timeout=10s >/dev/null ||
        fail "the cluster of KUBECONFIG=$KUBECONFIG does not answer" \
            "unset KUBECONFIG to have a cluster made here"
}

# given_load ARCHIVE: loads the image if the context belongs to a known kind of local cluster.
given_load() {
    local context
    context=$(given_kubectl config current-context)
    case $context in
        kind-*)
            build_missing kind >&2
            kind_command load image-archive "$1" --name "${context#kind-}"
            ;;
        k3d-*) k3d image import "$1" --cluster "${context#k3d-}" ;;
        minikube) minikube image load "$1" ;;
        *) say "cannot load images on the nodes of $context: have them pull the image, or import $1 on each" ;;
    esac
}
