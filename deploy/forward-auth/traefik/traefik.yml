# Traefik asks Sluice before each request to an application, with the forwardAuth middleware in dynamic.yml. In front of the three nodes of
# `sluice dev`, whose route /api/v1/triggers it protects, and of an application on port 9000. For a real cluster change the addresses, and
# name Traefik's own in each node's trusted_proxies.
#
#     (cd deploy/forward-auth/traefik && traefik --configFile=traefik.yml)       # Traefik 3.7.1 or later

global:
  checkNewVersion: false
  sendAnonymousUsage: false

entryPoints:
  web:
    address: "127.0.0.1:8000"
    transport:
      respondingTimeouts:
        readTimeout: 60s # for a whole request, so raise it for long uploads. A client that sends nothing can stay that long too
    # Behind another load balancer: its addresses, and trustForwardHeader in dynamic.yml.
    # forwardedHeaders:
    #   trustedIPs: ["10.0.0.5"]

  # forwardAuth asks one address. This is Traefik itself, so that checks go to nodes that are fit for traffic.
  sluice:
    address: "127.0.0.1:8001"
    forwardedHeaders:
      trustedIPs: ["127.0.0.1/32"]
      # Otherwise Traefik appends 127.0.0.1 here, and the nodes take that for the address of every client.
      notAppendXForwardedFor: true

providers:
  file:
    filename: dynamic.yml
