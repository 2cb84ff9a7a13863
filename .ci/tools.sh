# shellcheck shell=bash
# Installs tools for `.ci/run`. Only the programs that are asked for get on PATH, as links in one folder, because the
# packages also bring their own Python, OpenSSL and more.

TOOLS=${TANDEM_TOOLS:-$HOME/.cache/tandem-tools}
PATH=$TOOLS/bin:$PATH

fail() {
    echo "error: $*" >&2
    exit 1
}

# retry COMMAND...: tries three times, for commands that use the network.
retry() {
    local pause
    for pause in 5 20; do
        "$@" && return
        echo "failed, and trying again in $pause s: $*" >&2
        sleep $pause
    done
    "$@"
}

# link_programs FOLDER PATH...: puts these files of FOLDER on PATH.
link_programs() {
    local path
    mkdir -p "$TOOLS/bin"
    for path in "${@:2}"; do
        [ -x "$1/$path" ] || fail "$1 has no $path"
        ln -sf "$1/$path" "$TOOLS/bin/"
    done
}

apt_get() { DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=3 -o DPkg::Lock::Timeout=120 "$@"; }

apt_install() { apt_get update && apt_get install -y "$1" >/dev/null; }

# install_from_debian PACKAGE PROGRAM: does nothing if the program is installed.
install_from_debian() { command -v "$2" >/dev/null || retry apt_install "$1"; }

# apt_unpack FOLDER PACKAGE...: unpacks the first of the packages that exists.
apt_unpack() {
    local package
    rm -rf "$1" && mkdir -p "$1" && apt_get update || return
    for package in "${@:2}"; do
        (cd "$1" && apt_get -o APT::Sandbox::User=root download "$package" && dpkg --extract ./*.deb . && rm ./*.deb) &&
            return
    done
}

# unpack_from_debian PACKAGE... -- PROGRAM...: for packages whose installation would start a daemon. Does nothing if
# all the programs are installed.
unpack_from_debian() {
    local packages=()
    while [ "$1" != -- ]; do packages+=("$1") && shift; done
    shift
    hash "$@" 2>/dev/null && return
    retry apt_unpack "$TOOLS/${packages[0]}" "${packages[@]}"
    link_programs "$TOOLS/${packages[0]}/usr/bin" "$@"
}

# conda_create FOLDER SPECIFICATION...
conda_create() {
    rm -rf "$1" &&
        timeout 600 micromamba create --quiet --yes --root-prefix "$TOOLS/micromamba" --prefix "$1" \
            --override-channels --channel conda-forge "${@:2}" &&
        echo "${*:2}" >"$1/installed"
}

# install_from_conda SPECIFICATION... -- PATH...: ignores installed versions, so that all machines give the same result.
install_from_conda() {
    local specifications=() folder=$TOOLS/${1%%=*}
    while [ "$1" != -- ]; do specifications+=("$1") && shift; done
    shift
    if [ "$(cat "$folder/installed" 2>/dev/null)" != "${specifications[*]}" ]; then
        command -v micromamba >/dev/null || fail "micromamba is needed to install ${specifications[*]};" \
            "see https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
        retry conda_create "$folder" "${specifications[@]}"
    fi
    link_programs "$folder" "$@"
}

install_helm() { install_from_conda kubernetes-helm=3.19 -- bin/helm; }

# Puts Helm 4 before the other one on PATH, for the rest of the step.
switch_to_helm_4() {
    TOOLS=$TOOLS/helm-4 install_from_conda kubernetes-helm=4.2 -- bin/helm
    PATH=$TOOLS/helm-4/bin:$PATH
    echo "the same again with Helm $(helm version --short)"
}

# install_from_npm NAME PACKAGE@VERSION...: installs them in $TOOLS/NAME.
install_from_npm() {
    retry npm install --silent --ignore-scripts --no-audit --no-fund --prefix "$TOOLS/$1" "${@:2}"
}
