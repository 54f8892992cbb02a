/// The output of `a2 generate` for Docker and Compose.
import A2Options

public enum ContainerFiles {
    /// The Dockerfile for a portable binary in the same folder.
    public static let dockerfile = """
        # Next to the portable binary of a release, renamed to a2:  docker build -t a2:\(Version.number) .
        \(image(copying: "a2"))
        """

    /// The Dockerfile in the source, which compiles the binary.
    static let sourceDockerfile = """
        # In the root of the source:  docker build -f Sources/Tools/Deployment/Dockerfile -t a2:\(Version.number) .
        FROM swift:6.3-bookworm AS build
        WORKDIR /source
        COPY .ci .ci
        RUN .ci/setup run
        COPY Package.swift LICENSE ./
        COPY Sources Sources
        COPY Tests Tests
        RUN .ci/portable

        \(image(copying: "--from=build /source/.build/portable/*/a2"))
        """

    private static func image(copying binary: String) -> String {
        #"""
        FROM debian:13-slim
        # Versions are not pinned, so that each build gets Debian's security updates.
        # hadolint ignore=DL3008
        RUN apt-get update \
            && apt-get install -y --no-install-recommends ca-certificates curl \
            && rm -rf /var/lib/apt/lists/* \
            && install -d -m 0700 -o 10001 -g 10001 /data
        COPY --chmod=755 \#(binary) /usr/local/bin/a2
        USER 10001:10001
        WORKDIR /data
        VOLUME /data
        # Port 9121 has no TLS, so it serves only metrics and probes.
        ENV A2_BIND=0.0.0.0 A2_DATA_DIR=/data/a2 A2_HTTP=0.0.0.0:9121 A2_HTTP_COMMANDS=no
        EXPOSE 6379 9121 16379
        HEALTHCHECK --start-period=5m CMD ["curl", "-fsS", "http://127.0.0.1:9121/health"]
        ENTRYPOINT ["a2"]
        CMD ["serve"]

        """#
    }

    private static let regions = ["eu", "us", "asia"]

    public static let compose = composeFile(
        usage:
            "Load the image of a release, or build that of `a2 generate dockerfile`. Then, in this file's directory:",
        build: "")

    /// The Compose file in the source, which builds the image.
    static let sourceCompose = composeFile(
        usage: "The first start compiles a2, which takes 20 minutes on two cores. In this file's directory:",
        build: "\n    build: {context: ../../.., dockerfile: Sources/Tools/Deployment/Dockerfile}")

    private static func composeFile(usage: String, build: String) -> String {
        """
        # Three regions with TLS.
        # \(usage)
        #   docker compose up -d
        #   docker compose exec eu a2 console --cacert /secrets/ca.crt --password-file /secrets/password
        # Clients on this machine use the ports 7001 to 7003, and these files: docker compose cp eu:/secrets .
        # Metrics: http://localhost:9121/metrics, and ports 9122 and 9123.
        # To simulate a network partition: docker network disconnect a2_between a2-eu-1
        name: a2
        services:
          # Creates the secrets and the certificates at the first start.
          secrets:
            image: a2:\(Version.number)\(build)
            network_mode: none
            volumes: ["secrets:/data"]
            entrypoint: [sh, -ec]
            command:
              - |
                if [ -s password ]; then exit; fi
                rm -f ./*
                umask 077
                a2 certificates authority --dir .
                a2 certificates server --dir . localhost 127.0.0.1 \(regions.joined(separator: " "))
                rm ca.key
                head -c 30 /dev/urandom | base32 > peers
                head -c 30 /dev/urandom | base32 > password
        \(regions.indices.map(service).joined(separator: "\n"))
        networks:
          between: {}
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
        volumes:
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
          secrets: {}

        """
    }

    private static func service(_ index: Int) -> String {
        let region = regions[index]
        return """
              \(region):
                image: a2:\(Version.number)
                pull_policy: never
                depends_on: {secrets: {condition: service_completed_successfully}}
                restart: unless-stopped
                stop_grace_period: 90s
                environment:
                  A2_NODE_ID: "\(index + 1)"
                  A2_REGION: \(region)
                  A2_ADVERTISE: \(region):16379
                  A2_PEER: \(regions.map { "\($0):16379" }.joined(separator: " "))
                  A2_PEER_SECRET_FILE: /secrets/peers
                  A2_PASSWORD_FILE: /secrets/password
                  A2_HTTP_COMMANDS: "no"
                  # The nodes share one machine.
                  A2_MAXMEMORY: "\(max(70 / regions.count, 1))%"
                  A2_PORT: "0"
                  A2_TLS_PORT: "6379"
                  A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
                  A2_CLUSTER_ANNOUNCE_TLS_PORT: "\(7001 + index)"
                  A2_TLS_CERT_FILE: /secrets/localhost.crt
                  A2_TLS_KEY_FILE: /secrets/localhost.key
                ports: ["127.0.0.1:\(7001 + index):6379", "127.0.0.1:\(9121 + index):9121"]
                networks: [\(region), between]
                volumes: ["\(region):/data", "secrets:/secrets:ro"]
            """
    }
}
