# If a line marked "vital" is missing or misspelt, requests can pass without a key, and Sluice cannot tell.
http:
  routers:
    # All requests of your site begin here. Only this router may have entryPoints and tls: Traefik turns off a child that has them.
    site:
      entryPoints: ["web"]
      rule: "PathPrefix(`/`)" # write Host(`…`) here if the entry point has other sites
      priority: 1000000 # vital: or any router with a longer rule is open
      middlewares: ["sluice-site"] # vital: or the client chooses another site's rules
    # Where OAuth and MCP clients learn where to sign in. Remove this if the application serves these documents itself.
    metadata:
      parentRefs: ["site"]
      rule: "PathPrefix(`/.well-known/oauth-protected-resource`)"
      priority: 3
      middlewares: ["another-node"]
      service: sluice
    # A browser's preflight has no body.
    preflight:
      parentRefs: ["site"]
      rule: "Method(`OPTIONS`) && HeaderRegexp(`Access-Control-Request-Method`, `.`)"
      priority: 2
      middlewares: ["no-body"] # vital: or a preflight can bring a body
    check:
      parentRefs: ["site", "preflight"]
      rule: "PathPrefix(`/`)"
      priority: 1
      middlewares: ["sluice", "no-credentials"] # vital: this is the check
    # Only a request that Sluice has identified goes on, whatever answered the check. Others get a 404.
    # Give your own routers the same parentRefs. Their middlewares then run after the check.
    app:
      parentRefs: ["check"] # vital: or a client that sends X-Auth-Method skips the check
      rule: "HeaderRegexp(`X-Auth-Method`, `^(anonymous|api_key|jwt)$`)"
      priority: 1 # vital: or this router takes the requests of yours, and skips their middlewares
      service: app
    # Sign-in and Sluice's other calls need no check. Enable these lines to serve Sluice's own name:
    # sluice-api:
    #   entryPoints: ["web"]
    #   rule: "Host(`auth.example.com`)"
    #   priority: 1000001
    #   service: sluice-api

    sluice:
      entryPoints: ["sluice"]
      # Without trustedIPs in traefik.yml, a check loses this header. It then gets a 404.
      rule: "PathPrefix(`/api/v1/auth/verify`) && HeaderRegexp(`X-Forwarded-Uri`, `.`)"
      middlewares: ["not-for-the-check", "another-node"]
      service: sluice

  middlewares:
    # Every host comes to the router "site". If your routes differ by host, write its host in place of *.
    sluice-site:
      headers:
        customRequestHeaders:
          X-Forwarded-Site: "*" # vital
          # A trusted balancer may pass on a client's copies of these, and Traefik would give them to the check.
          X-Forwarded-Method: "" # vital
          X-Forwarded-Uri: "" # vital
          X-Forwarded-Host: "" # vital; remove it only if your balancer changes Host, and sets this header itself
    sluice:
      forwardAuth:
        # With the query, a node refuses a check that has lost its path at a load balancer.
        address: "http://127.0.0.1:8001/api/v1/auth/verify?described=1"
        # false: Traefik says what the request is, and nothing that came along does. true only behind a load balancer as in traefik.yml.
        trustForwardHeader: false
        # Do not set authRequestHeaders. A node needs all headers to find a method that is overridden, or a forged identity.
        # Traefik removes the client's headers that match, and then copies those of the check's answer: X-Auth-Method, X-Auth-User,
        # X-Auth-Environment, X-Real-Ip and the others. Applications may take X_Auth_User or X.Auth.User for X-Auth-User, so the last
        # part removes every name that has more than letters, digits and hyphens.
        authResponseHeadersRegex: "^X-Auth-|^X-Real-Ip$|[^A-Za-z0-9-]"
        # Removes the client's value. At routes with forward_token, the application gets a verified token, or an empty header.
        # At routes whose credentials leave this header alone, it gets the client's value back.
        authResponseHeaders: ["Authorization"] # vital: or a client can pass an unverified token
        maxResponseBodySize: 65536
    not-for-the-check:
      headers:
        customRequestHeaders:
          Cookie: "" # For routes with cookies = true, remove this line. Raise http.max_header_bytes if pages have many.
          Expect: ""
          Forwarded: ""
          X-Forwarded-Retry: ""
          X-Request-Id: ""
    # The application needs no credential. Behind forwardAuth, which does.
    no-credentials:
      headers:
        customRequestHeaders:
          X-Api-Key: ""
          Forwarded: ""
          X-Forwarded-Site: ""
          X-Original-Method: ""
          X-Original-Url: "" # some frameworks take these two for the path
          X-Rewrite-Url: ""
          # Traefik cannot remove single cookies. If the application has none itself, hide Sluice's with:
          # Cookie: ""
    no-body:
      buffering:
        maxRequestBodyBytes: 1 # 0 means no limit
    # For checks and metadata only, so a 503 is a node's own. On the router app it would repeat what the application answers with 503.
    another-node:
      retry:
        status: ["502-504"]
        # Traefik may choose the same node again. These attempts last until the health check has found it.
        attempts: 8
        initialInterval: 60ms
        timeout: 3s

  services:
    app:
      loadBalancer:
        servers:
          - url: "http://127.0.0.1:9000"
    # Enable these lines too for Sluice's own name:
    # sluice-api:
    #   loadBalancer:
    #     servers: [{ url: "http://127.0.0.1:8080" }, { url: "http://127.0.0.1:8081" }, { url: "http://127.0.0.1:8082" }]
    #     healthCheck: { path: "/readyz?noleader", interval: 500ms, timeout: 1s }

    # Nodes that are in touch with a leader come first. With on_failure = "serve", the others answer if there is no such node.
    sluice:
      failover:
        service: sluice-fresh
        fallback: sluice-stale
    sluice-fresh:
      loadBalancer: &nodes
        servers:
          - url: "http://127.0.0.1:8080"
          - url: "http://127.0.0.1:8081"
          - url: "http://127.0.0.1:8082"
        healthCheck:
          path: /readyz?noleader&fresh # stays 200 while the nodes elect a leader
          interval: 500ms
          timeout: 1s
        serversTransport: sluice
        # Keep this. If Traefik flushes an answer that retry discards, it sends a 200, and forwardAuth takes that for permission.
        responseForwarding:
          flushInterval: 1h
    sluice-stale:
      loadBalancer:
        <<: *nodes
        healthCheck:
          path: /readyz?noleader
          interval: 500ms
          timeout: 1s

  serversTransports:
    sluice:
      forwardingTimeouts:
        dialTimeout: 500ms
        responseHeaderTimeout: 2s # longer than the health check takes to find a node that hangs
        idleConnTimeout: 50s # shorter than the nodes' http.idle_timeout
