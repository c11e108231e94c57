# Three servers on one machine, for development: no ACLs and no TLS, so the ports are published on loopback alone.
#
#   docker compose up --wait
name: quorate

x-server: &server
  image: ${QUORATE_IMAGE:-quorate}
  # The image is built locally. A registry may have somebody else's under this name.
  pull_policy: never
  command: >-
    agent -server -bootstrap-expect 3 -client 0.0.0.0 -ui -retry-interval 2s
    -retry-join server-1 -retry-join server-2 -retry-join server-3
  restart: unless-stopped
  healthcheck:
    # Without a leader the status is 200 too, and the body is "".
    test: ["CMD-SHELL", "curl -fsS http://127.0.0.1:8500/v1/status/leader | grep -q :8300"]
    interval: 5s
    timeout: 3s
    retries: 3
    start_period: 30s

services:
  server-1:
    <<: *server
    hostname: server-1
    volumes: ["server-1:/consul/data"]
    ports: ["127.0.0.1:8500:8500", "127.0.0.1:8600:8600", "127.0.0.1:8600:8600/udp"]
  server-2:
    <<: *server
    hostname: server-2
    volumes: ["server-2:/consul/data"]
  server-3:
    <<: *server
    hostname: server-3
    volumes: ["server-3:/consul/data"]

volumes:
  server-1:
  server-2:
  server-3:
