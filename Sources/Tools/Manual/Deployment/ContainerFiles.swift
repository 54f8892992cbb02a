/// The output of `a2 generate` for Docker and Compose.
import A2Options

public enum ContainerFiles {
    public static func dockerfile(for debian: DebianRelease) -> String {
        #"""
        # Next to a binary from `swift build -c release --product a2 --static-swift-stdlib`:  docker build -t a2:\#(Version.number) .
        # The binary must be built on this release of Debian. `a2 generate dockerfile` names the release of its own binary.
        FROM debian:\#(debian.number)-slim
        # Versions are not pinned, so that each build gets Debian's security updates.
        # hadolint ignore=DL3008
        RUN apt-get update \
            && apt-get install -y --no-install-recommends ca-certificates curl \
                \#(debian.libraryPackages.joined(separator: " ")) \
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

        """#
    }

    private static let regions = ["eu", "us", "asia"]

    public static let compose = """
        # Three regions with TLS. Build the image of `a2 generate dockerfile`, and then, in this file's directory:
        #   mkdir -m 700 secrets
        #   openssl rand -hex 32 > secrets/peers
        #   openssl rand -hex 32 > secrets/password
        #   a2 certificates authority --dir secrets
        #   a2 certificates server --dir secrets localhost 127.0.0.1 \(regions.joined(separator: " "))
        #   chmod 644 secrets/peers secrets/password secrets/localhost.*
        #   docker compose up -d
        #   a2 console -p 7001 --cacert secrets/ca.crt --password-file secrets/password
        # The containers' user has to read these files, and the directory's mode keeps other users out.
        # Metrics: http://localhost:9121/metrics, and ports 9122 and 9123.
        # To simulate a network partition: docker network disconnect a2_between a2-eu-1
        name: a2
        services:
        \(regions.indices.map(service).joined(separator: "\n"))
        networks:
          between: {internal: true}
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
        volumes:
        \(regions.map { "  \($0): {}" }.joined(separator: "\n"))
        secrets:
          peers: {file: secrets/peers}
          password: {file: secrets/password}
          localhost.crt: {file: secrets/localhost.crt}
          localhost.key: {file: secrets/localhost.key}

        """

    private static func service(_ index: Int) -> String {
        let region = regions[index]
        return """
              \(region):
                image: a2:\(Version.number)
                restart: unless-stopped
                stop_grace_period: 90s
                environment:
                  A2_NODE_ID: "\(index + 1)"
                  A2_REGION: \(region)
                  A2_ADVERTISE: \(region):16379
                  A2_PEER: \(regions.map { "\($0):16379" }.joined(separator: " "))
                  A2_PEER_SECRET_FILE: /run/secrets/peers
                  A2_PASSWORD_FILE: /run/secrets/password
                  A2_HTTP_COMMANDS: "no"
                  # The nodes share one machine.
                  A2_MAXMEMORY: "\(max(70 / regions.count, 1))%"
                  A2_PORT: "0"
                  A2_TLS_PORT: "6379"
                  A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
                  A2_CLUSTER_ANNOUNCE_TLS_PORT: "\(7001 + index)"
                  A2_TLS_CERT_FILE: /run/secrets/localhost.crt
                  A2_TLS_KEY_FILE: /run/secrets/localhost.key
                ports: ["127.0.0.1:\(7001 + index):6379", "127.0.0.1:\(9121 + index):9121"]
                networks: [\(region), between]
                volumes: ["\(region):/data"]
                secrets: [peers, password, localhost.crt, localhost.key]
            """
    }
}
