# shellcheck shell=bash
# Installs ready-built programs, which saves compiling them. Needs the functions of `.ci/tools.sh`.

# install_cluster_programs: all of the built-in cluster except the volume provisioner and `pause`, which `up` builds.
install_cluster_programs() {
    install_from_conda kubernetes-server=1.34 kubernetes-client=1.34 etcd=3.4 runc=1.4 cni-plugins=1.3 coredns=1.8 -- \
        bin/{kube-apiserver,kube-controller-manager,kube-scheduler,kubelet,kube-proxy,kubectl,etcd,runc,coredns} \
        lib/cni/{ptp,loopback,host-local,portmap}
    unpack_from_debian containerd -- containerd containerd-shim-runc-v2 ctr
}

install_kubectl() { install_from_conda kubernetes-client=1.34 -- bin/kubectl; }
