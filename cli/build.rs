//! Makes the linker send every call of `getaddrinfo` to `src/name_service.rs`, also the calls of dependencies.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg-bins=-Wl,--wrap=getaddrinfo");
}
