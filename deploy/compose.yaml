# Three nodes behind haproxy.cfg, on port 8080 of one machine. docs/operate/install.md#compose has the next steps.
#
#     docker compose up -d
name: sluice

# Settings of all nodes. They override the file that `sluice init` has written to the volume config.
x-settings: &settings
  # To protect an application, enable the next line. Sluice then answers its own calls only on these hosts.
  # Your other services reach it as haproxy. Leave out the application's host name.
  # SLUICE_API_HOSTS: '["localhost", "127.0.0.1", "haproxy"]'
  SLUICE_INITIAL_MEMBERS: '["10.213.47.201:7100", "10.213.47.202:7100", "10.213.47.203:7100"]'
  SLUICE_TRUSTED_PROXIES: '["10.213.47.200"]'
  SLUICE_PEER__LISTEN: ":7100"
  SLUICE_GOSSIP__LISTEN: ":7101"
  SLUICE_DATA_DIR: /var/lib/sluice
  SLUICE_BACKUP__DIR: /var/backups/sluice

x-sluice: &sluice
  image: sluice
  read_only: true
  cap_drop: [ALL]
  # Secrets such as SLUICE_SECRETS__KEY, one on each line. They take the place of those that `sluice init` has written.
  env_file: [{ path: secrets.env, required: false }]

x-node: &node
  <<: *sluice
  depends_on:
    init: { condition: service_completed_successfully }
  restart: unless-stopped
  # A stop waits for running answers as long as their route's timeout. This allows ten minutes, and the handing over.
  stop_grace_period: 11m
  healthcheck:
    test: [CMD, sluice, cluster, ready]
    interval: 5s
    start_period: 2m

services:
  # Writes node.toml and the two secrets at the first start. An existing node.toml stays as it is.
  init:
    <<: *sluice
    command: [init, --if-missing]
    network_mode: none
    volumes: ["config:/var/lib/sluice"]

  node1:
    <<: *node
    environment:
      <<: *settings
      SLUICE_NAME: node1
      SLUICE_PEER__ADVERTISE: 10.213.47.201:7100
    networks: { default: { ipv4_address: 10.213.47.201 } }
    volumes: ["node1:/var/lib/sluice", "config:/etc/sluice:ro", "backups:/var/backups/sluice"]
    ports: ["127.0.0.1:7102:7102"] # the operators' console

  node2:
    <<: *node
    environment:
      <<: *settings
      SLUICE_NAME: node2
      SLUICE_PEER__ADVERTISE: 10.213.47.202:7100
    networks: { default: { ipv4_address: 10.213.47.202 } }
    volumes: ["node2:/var/lib/sluice", "config:/etc/sluice:ro", "backups:/var/backups/sluice"]

  node3:
    <<: *node
    environment:
      <<: *settings
      SLUICE_NAME: node3
      SLUICE_PEER__ADVERTISE: 10.213.47.203:7100
    networks: { default: { ipv4_address: 10.213.47.203 } }
    volumes: ["node3:/var/lib/sluice", "config:/etc/sluice:ro", "backups:/var/backups/sluice"]

  haproxy:
    image: haproxy:lts
    depends_on: [node1, node2, node3]
    restart: unless-stopped
    stop_grace_period: 11m
    environment:
      LISTEN: ":8080"
      NODE1: 10.213.47.201:8080
      NODE2: 10.213.47.202:8080
      NODE3: 10.213.47.203:8080
    networks: { default: { ipv4_address: 10.213.47.200 } }
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]
    ports: ["8080:8080"]

# The addresses are fixed, so that the nodes trust HAProxy alone. If you use this range already, replace 10.213.47 everywhere.
networks:
  default:
    ipam: { config: [{ subnet: 10.213.47.0/24 }] }

volumes:
  config:
  backups:
  node1:
  node2:
  node3:
