# In the root of the source:  docker build -f Sources/Tools/Deployment/Dockerfile -t a2:0.12.0 .
FROM swift:6.3-bookworm AS build
WORKDIR /source
COPY .ci .ci
RUN .ci/setup run
COPY Package.swift LICENSE ./
COPY Sources Sources
COPY Tests Tests
RUN .ci/portable

FROM debian:13-slim
# Versions are not pinned, so that each build gets Debian's security updates.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -m 0700 -o 10001 -g 10001 /data
COPY --chmod=755 --from=build /source/.build/portable/*/a2 /usr/local/bin/a2
USER 10001:10001
WORKDIR /data
VOLUME /data
# Port 9121 has no TLS, so it serves only metrics and probes.
ENV A2_BIND=0.0.0.0 A2_DATA_DIR=/data/a2 A2_HTTP=0.0.0.0:9121 A2_HTTP_COMMANDS=no
EXPOSE 6379 9121 16379
HEALTHCHECK --start-period=5m CMD ["curl", "-fsS", "http://127.0.0.1:9121/health"]
ENTRYPOINT ["a2"]
CMD ["serve"]
