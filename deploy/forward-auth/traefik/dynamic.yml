http:
  routers:
    app:
      entryPoints: ["web"]
      rule: "PathPrefix(`/`)"
      middlewares: ["sluice", "no-credentials"]
      service: app
    sluice:
      entryPoints: ["sluice"]
      rule: "PathPrefix(`/api/v1/auth/verify`)"
      middlewares: ["another-node"]
      service: sluice

  middlewares:
    sluice:
      forwardAuth:
        address: "http://127.0.0.1:8001/api/v1/auth/verify"
        # false: Traefik says what the request is, and nothing that came along does. true only behind a load balancer as in traefik.yml.
        trustForwardHeader: false
        # What a check is decided by. Nothing else of the client's goes along. The last three override the method in some applications.
        authRequestHeaders:
          - Authorization
          - X-Api-Key
          - Sec-WebSocket-Protocol
          - Origin
          # For routes with cookies = true. The check then gets all cookies: raise http.max_header_bytes if pages have many.
          # - Cookie
          - X-Csrf-Token
          - Sec-WebSocket-Key
          - Access-Control-Request-Method
          - X-Http-Method-Override
          - X-Http-Method
          - X-Method-Override
        # The client's own are taken away first.
        authResponseHeaders: ["X-Auth-Method", "X-Auth-User", "X-Auth-Organization", "X-Auth-Key", "X-Auth-Scopes", "X-Auth-Issuer", "X-Auth-Owner", "X-Auth-Metadata", "X-Auth-Email", "X-Auth-Client"]
        maxResponseBodySize: 65536
    # The application needs no credential. Behind forwardAuth, which does.
    no-credentials:
      headers:
        customRequestHeaders:
          Authorization: ""
          X-Api-Key: ""
          X-Original-Url: "" # some frameworks take these two for the path
          X-Rewrite-Url: ""
          # Traefik cannot remove single cookies. If the application has none itself, hide Sluice's with:
          # Cookie: ""
    another-node:
      retry:
        attempts: 3

  services:
    app:
      loadBalancer:
        servers:
          - url: "http://127.0.0.1:9000"
    sluice:
      loadBalancer:
        servers:
          - url: "http://127.0.0.1:8080"
          - url: "http://127.0.0.1:8081"
          - url: "http://127.0.0.1:8082"
        healthCheck:
          path: /readyz
          interval: 500ms
          timeout: 1s
