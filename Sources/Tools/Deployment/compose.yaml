# Three regions with TLS.
# The first start compiles a2, which takes 20 minutes on two cores. In this file's directory:
#   docker compose up -d
#   docker compose exec eu a2 console --cacert /secrets/ca.crt --password-file /secrets/password
# Clients on this machine use the ports 7001 to 7003, and these files: docker compose cp eu:/secrets .
# Metrics: http://localhost:9121/metrics, and ports 9122 and 9123.
# To simulate a network partition: docker network disconnect a2_between a2-eu-1
name: a2
services:
  # Creates the secrets and the certificates at the first start.
  secrets:
    image: a2:0.12.0
    build: {context: ../../.., dockerfile: Sources/Tools/Deployment/Dockerfile}
    network_mode: none
    volumes: ["secrets:/data"]
    entrypoint: [sh, -ec]
    command:
      - |
        if [ -s password ]; then exit; fi
        rm -f ./*
        umask 077
        a2 certificates authority --dir .
        a2 certificates server --dir . localhost 127.0.0.1 eu us asia
        rm ca.key
        head -c 30 /dev/urandom | base32 > peers
        head -c 30 /dev/urandom | base32 > password
  eu:
    image: a2:0.12.0
    pull_policy: never
    depends_on: {secrets: {condition: service_completed_successfully}}
    restart: unless-stopped
    stop_grace_period: 90s
    environment:
      A2_NODE_ID: "1"
      A2_REGION: eu
      A2_ADVERTISE: eu:16379
      A2_PEER: eu:16379 us:16379 asia:16379
      A2_PEER_SECRET_FILE: /secrets/peers
      A2_PASSWORD_FILE: /secrets/password
      A2_HTTP_COMMANDS: "no"
      # The nodes share one machine.
      A2_MAXMEMORY: "23%"
      A2_PORT: "0"
      A2_TLS_PORT: "6379"
      A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
      A2_CLUSTER_ANNOUNCE_TLS_PORT: "7001"
      A2_TLS_CERT_FILE: /secrets/localhost.crt
      A2_TLS_KEY_FILE: /secrets/localhost.key
    ports: ["127.0.0.1:7001:6379", "127.0.0.1:9121:9121"]
    networks: [eu, between]
    volumes: ["eu:/data", "secrets:/secrets:ro"]
  us:
    image: a2:0.12.0
    pull_policy: never
    depends_on: {secrets: {condition: service_completed_successfully}}
    restart: unless-stopped
    stop_grace_period: 90s
    environment:
      A2_NODE_ID: "2"
      A2_REGION: us
      A2_ADVERTISE: us:16379
      A2_PEER: eu:16379 us:16379 asia:16379
      A2_PEER_SECRET_FILE: /secrets/peers
      A2_PASSWORD_FILE: /secrets/password
      A2_HTTP_COMMANDS: "no"
      # The nodes share one machine.
      A2_MAXMEMORY: "23%"
      A2_PORT: "0"
      A2_TLS_PORT: "6379"
      A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
      A2_CLUSTER_ANNOUNCE_TLS_PORT: "7002"
      A2_TLS_CERT_FILE: /secrets/localhost.crt
      A2_TLS_KEY_FILE: /secrets/localhost.key
    ports: ["127.0.0.1:7002:6379", "127.0.0.1:9122:9121"]
    networks: [us, between]
    volumes: ["us:/data", "secrets:/secrets:ro"]
  asia:
    image: a2:0.12.0
    pull_policy: never
    depends_on: {secrets: {condition: service_completed_successfully}}
    restart: unless-stopped
    stop_grace_period: 90s
    environment:
      A2_NODE_ID: "3"
      A2_REGION: asia
      A2_ADVERTISE: asia:16379
      A2_PEER: eu:16379 us:16379 asia:16379
      A2_PEER_SECRET_FILE: /secrets/peers
      A2_PASSWORD_FILE: /secrets/password
      A2_HTTP_COMMANDS: "no"
      # The nodes share one machine.
      A2_MAXMEMORY: "23%"
      A2_PORT: "0"
      A2_TLS_PORT: "6379"
      A2_CLUSTER_ANNOUNCE_HOSTNAME: localhost
      A2_CLUSTER_ANNOUNCE_TLS_PORT: "7003"
      A2_TLS_CERT_FILE: /secrets/localhost.crt
      A2_TLS_KEY_FILE: /secrets/localhost.key
    ports: ["127.0.0.1:7003:6379", "127.0.0.1:9123:9121"]
    networks: [asia, between]
    volumes: ["asia:/data", "secrets:/secrets:ro"]
networks:
  between: {}
  eu: {}
  us: {}
  asia: {}
volumes:
  eu: {}
  us: {}
  asia: {}
  secrets: {}
