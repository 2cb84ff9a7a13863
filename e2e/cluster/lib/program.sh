# Builds the static `tandem` program, and lays out its image. An ARCHITECTURE is amd64 or arm64.

declare -A MACHINES=([amd64]=x86_64 [arm64]=aarch64)

# tool_for ARCHITECTURE TOOL: prints the name of gcc or strip for that architecture.
tool_for() {
    local tool=$2
    [ "$1" = "$(oci_architecture)" ] || tool=${MACHINES[$1]}-linux-gnu-$2
    command -v "$tool" >/dev/null || fail "$tool is not installed" "install gcc and binutils for $1"
    echo "$tool"
}

# build_program ARCHITECTURE PROFILE [RUSTC_FLAG]...: sets `binary` to the path of the result.
build_program() {
    local target=${MACHINES[$1]}-unknown-linux-gnu linker targets
    linker=$(tool_for "$1" gcc)
    if [ "$*" = "$(oci_architecture) dev" ]; then
        # Only the last crate gets the flag, so all others are shared with `cargo build`.
        targets=$(realpath -m "${CARGO_TARGET_DIR:-$HERE/../../target}")
        (cd "$HERE/../.." && cargo rustc --locked --package tandem --bin tandem --target-dir "$targets" \
            -- -C target-feature=+crt-static)
        binary=$targets/debug/tandem
        return
    fi
    # A separate directory, because the flags differ from those of every other build.
    targets=${CARGO_TARGET_DIR:-$HERE/../../target}/image
    RUSTFLAGS="-C target-feature=+crt-static ${*:3}" cargo build --quiet --locked \
        --manifest-path "$HERE/../../Cargo.toml" --package tandem --profile "$2" \
        --target "$target" --target-dir "$targets" --config "target.$target.linker='$linker'"
    binary=$targets/$target/${2/#dev/debug}/tandem
}

# lay_out_image ARCHITECTURE BINARY FOLDER: fills FOLDER with the files of the image.
lay_out_image() {
    local headers strip
    headers=$(LC_ALL=C readelf --file-header --program-headers "$2")
    if grep -q INTERP <<<"$headers" || ! grep -qi "Machine:.*${MACHINES[$1]/_/-}" <<<"$headers"; then
        fail "$2 is not a static program for $1" "leave --binary out to have one built"
    fi
    strip=$(tool_for "$1" strip)
    install -d -m 755 "$3"
    "$strip" --strip-debug -o "$3/tandem" "$2"
    chmod 755 "$3/tandem"
    install -m 644 "$HERE/../../LICENSE" "$3/LICENSE"
}
