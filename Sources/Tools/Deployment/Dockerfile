# Next to a binary from `swift build -c release --product a2 --static-swift-stdlib`:  docker build -t a2:0.12.0 .
# The binary must be built on this release of Debian. `a2 generate dockerfile` names the release of its own binary.
FROM debian:13-slim
# Versions are not pinned, so that each build gets Debian's security updates.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
        libcurl4 libedit2 libluajit-5.1-2 liblzf1 libnghttp2-14 libssl3 libstemmer0d liburing2 libutf8proc3 libxxhash0 libyaml-0-2 libzstd1 zlib1g \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -m 0700 -o 10001 -g 10001 /data
COPY a2 /usr/local/bin/a2
USER 10001:10001
WORKDIR /data
VOLUME /data
# Port 9121 has no TLS, so it serves only metrics and probes.
ENV A2_BIND=0.0.0.0 A2_DATA_DIR=/data/a2 A2_HTTP=0.0.0.0:9121 A2_HTTP_COMMANDS=no
EXPOSE 6379 9121 16379
HEALTHCHECK --start-period=5m CMD ["curl", "-fsS", "http://127.0.0.1:9121/health"]
ENTRYPOINT ["a2"]
CMD ["serve"]
