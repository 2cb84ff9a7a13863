# syntax=docker/dockerfile:1
# One static program and its licence notices. `e2e/cluster/image` makes the same without Docker.

FROM rust:1.100-bookworm AS build
# For .ci/notices.
RUN apt-get update && apt-get install --yes --no-install-recommends jq
WORKDIR /source
COPY . .
# With a target named, the flag is for the program alone, not for the macros that the compiler loads.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    .ci/notices >/THIRD-PARTY-NOTICES \
    && host=$(rustc -vV | sed -n 's/^host: //p') \
    && RUSTFLAGS="-C target-feature=+crt-static" \
       cargo build --locked --profile dist --package tandem --target "$host" \
    && install -m 755 "target/$host/dist/tandem" /tandem \
    && strip --strip-debug /tandem

FROM scratch
COPY --from=build /tandem /THIRD-PARTY-NOTICES /
COPY LICENSE /LICENSE
LABEL org.opencontainers.image.title="tandem"
LABEL org.opencontainers.image.description="Replicated key-value server with the Redis protocol, and its Kubernetes operator"
LABEL org.opencontainers.image.licenses="Apache-2.0"
# Clients, links between instances, metrics.
EXPOSE 6379 8379 9121
USER 65532:65532
WORKDIR /
ENTRYPOINT ["/tandem"]
