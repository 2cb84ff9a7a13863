# The cluster of a machine with Docker: kind's.

# An existing cluster of this name is changed and deleted, so it must not be a name that a user would choose.
KIND_NAME=tandem-e2e-stories

has_docker() { command -v docker >/dev/null && timeout 10 docker info >/dev/null 2>&1; }

kind_command() { "$(folder_of kind)/kind" "$@"; }

kind_is_up() { kind_command get clusters 2>/dev/null | grep -x "$KIND_NAME" >/dev/null; }

kind_up() {
    build_missing kind
    mkdir -p "$PKI"
    # kind also lists a cluster whose creation was interrupted.
    [ ! -f "$STATE/creating" ] || kind_down
    if ! kind_is_up; then
        touch "$STATE/creating"
        kind_command create cluster --name "$KIND_NAME" --wait 180s \
            --config "$HERE/manifests/kind.yaml" --kubeconfig "$KUBECONFIG_FILE"
        rm "$STATE/creating"
    fi
    kind_command export kubeconfig --name "$KIND_NAME" --kubeconfig "$KUBECONFIG_FILE"
}

kind_down() {
    [ ! -x "$(folder_of kind)/kind" ] || ! has_docker || ! kind_is_up ||
        kind_command delete cluster --name "$KIND_NAME" --kubeconfig "$KUBECONFIG_FILE"
}

kind_load() { kind_command load image-archive "$1" --name "$KIND_NAME"; }
