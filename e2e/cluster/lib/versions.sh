# The components of the cluster. An installed component is used as it is. Any other is built at its pinned
# version, into a folder named after that version, so a new pin builds that component only.

KUBERNETES=v1.36.3
ETCD=v3.7.3
CNI=v1.9.1
CONTAINERD=v2.4.2
RUNC=v1.5.2
COREDNS=v1.15.0
LOCAL_PATH=v0.0.30
PAUSE=v1
HELM=v3.22.0
KWOK=v0.8.0
KIND=v0.33.0

# What a cluster needs; helm, kwok and kind are built when they are asked for.
CLUSTER_COMPONENTS=(kubernetes etcd cni containerd runc coredns local-path pause)

# The programs of each component that is not one program of the same name.
declare -A COMPONENT_PROGRAMS=(
    [kubernetes]="kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl"
    [cni]="ptp loopback host-local portmap"
    [containerd]="containerd containerd-shim-runc-v2 ctr"
    [local-path]=local-path-provisioner
)

declare -A INSTALLED_FOLDERS=()

# find_installed COMPONENT: records the folder of its first program, if all its programs are on PATH.
find_installed() {
    local programs program path folder=''
    read -ra programs <<<"${COMPONENT_PROGRAMS[$1]:-$1}"
    for program in "${programs[@]}"; do
        path=$(type -P "$program") || return 0
        # These run in images that contain no libraries.
        if [[ $1 == coredns || $1 == local-path ]] && ldd "$path" >/dev/null 2>&1; then return 0; fi
        folder=${folder:-${path%/*}}
    done
    INSTALLED_FOLDERS[$1]=$folder
}

# This runs before use_components extends PATH. A `pause` on PATH would be an unrelated program.
for component in "${CLUSTER_COMPONENTS[@]}" helm kwok kind; do
    [ "$component" = pause ] || find_installed "$component"
done

is_installed() { [ -n "${INSTALLED_FOLDERS[$1]:-}" ]; }

# version_of COMPONENT
version_of() {
    local name=${1^^}
    name=${name//-/_}
    printf '%s\n' "${!name:?no component is called \`$1\`}"
}

# folder_of COMPONENT: where its programs are installed, or else where its build puts them.
folder_of() {
    printf '%s\n' "${INSTALLED_FOLDERS[$1]:-$CACHE/$1-$(version_of "$1")}"
}
