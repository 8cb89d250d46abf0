# A standard cluster of three nodes on one machine; see docs/containers.md.
name: multimaster

x-node: &node
  build:
    context: ../..
    dockerfile: packaging/container/Containerfile
    args:
      PG_MAJOR: ${PG_MAJOR:-15}
      PG_OTHER: ${PG_OTHER:-}
  secrets: [password]
  environment:
    MTM_PEERS: node1,node2,node3
    MTM_DATABASE: mydb
    MTM_STANDARD: "on"
    MTM_PASSWORD_FILE: /run/secrets/password
    MTM_INIT_DIR: /etc/multimaster/init
  healthcheck:
    # A node that is not online rejects this connection.
    test: [CMD, psql, -X, -d, mydb, -c, SELECT 1]
    interval: 5s
    start_period: 2m
  restart: unless-stopped
  shm_size: 256mb
  stop_grace_period: 2m

services:
  node1:
    <<: *node
    hostname: node1
    ports: ["127.0.0.1:7541:5432", "127.0.0.1:8541:8008"]
    volumes: ["node1:/var/lib/multimaster", "./init:/etc/multimaster/init:ro"]
  node2:
    <<: *node
    hostname: node2
    ports: ["127.0.0.1:7542:5432", "127.0.0.1:8542:8008"]
    volumes: ["node2:/var/lib/multimaster", "./init:/etc/multimaster/init:ro"]
  node3:
    <<: *node
    hostname: node3
    ports: ["127.0.0.1:7543:5432", "127.0.0.1:8543:8008"]
    volumes: ["node3:/var/lib/multimaster", "./init:/etc/multimaster/init:ro"]
  writer:
    image: docker.io/library/haproxy:2.8
    ports: ["127.0.0.1:7540:5432"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    restart: unless-stopped

secrets:
  password:
    environment: MTM_PASSWORD

volumes:
  node1:
  node2:
  node3:
