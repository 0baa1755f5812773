# Envoy asks Sluice before each request to an application, with ext_authz over HTTP. In front of the three nodes of `sluice dev`, whose route
# /api/v1/triggers it protects, and of an application on port 9000. For a real cluster change the addresses, and name Envoy's own in
# each node's trusted_proxies.
#
#     envoy -c deploy/forward-auth/envoy.yaml       # Envoy 1.37 or later

static_resources:
  listeners:
    - name: clients
      address: { socket_address: { address: 127.0.0.1, port_value: 8000 } }
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: clients
                # Appends who connects to X-Forwarded-For. Behind another load balancer nothing changes: the nodes go along that
                # list as far as they trust who wrote it.
                use_remote_address: true
                # Behind a balancer or CDN that ends TLS, this keeps its X-Forwarded-Proto. Clients must not reach Envoy directly then.
                # xff_num_trusted_hops: 1
                # The application gets the path that was checked. What could be read in two ways is refused, by Envoy or by the check.
                normalize_path: true
                merge_slashes: false
                path_with_escaped_slashes_action: REJECT_REQUEST
                # Applications may take X.Auth.User or X_Auth_User for X-Auth-User. So only names of letters, digits and hyphens pass, and
                # Envoy's own, which begin with a colon.
                early_header_mutation_extensions:
                  - name: envoy.http.early_header_mutation.header_mutation
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations:
                        - remove_on_match: { key_matcher: { safe_regex: { regex: "[^:]*[^:a-z0-9-][^:]*" } } }
                        - remove: x-real-ip
                        - remove: x-original-url
                        - remove: x-rewrite-url
                        - remove: x-original-method
                        - remove: forwarded
                        - remove: x-forwarded-host
                        - remove: x-forwarded-port
                        - remove: x-forwarded-method
                        - remove: x-forwarded-uri
                        - remove: x-forwarded-site
                        - remove: x-forwarded-retry
                        # X-Auth-User, X-Auth-Environment and the others come from the check's answer alone.
                        - remove_on_match: { key_matcher: { safe_regex: { regex: "x-auth-.*" } } }
                route_config:
                  name: clients
                  # The application needs no credential. Done behind the filters, so that the check has them.
                  # Add cookie if the application has no cookies itself. Otherwise it sees Sluice's; the check over gRPC removes just those.
                  # A site with its own login needs authorization. If all its routes have credentials = [], take that name off this list.
                  # If only some have, use the check over gRPC.
                  request_headers_to_remove: [authorization, x-api-key]
                  # The application gets no other host than the one that was checked.
                  request_headers_to_add:
                    - { header: { key: x-forwarded-host, value: "%REQ(:AUTHORITY)%" }, append_action: OVERWRITE_IF_EXISTS_OR_ADD }
                  virtual_hosts:
                    - name: app
                      domains: ["*"]
                      routes:
                        # Where OAuth and MCP clients learn where to sign in. Remove this if the application serves these documents itself.
                        - match: { prefix: /.well-known/oauth-protected-resource }
                          route: { cluster: sluice, timeout: 2s }
                          typed_per_filter_config:
                            envoy.filters.http.ext_authz:
                              "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                              disabled: true
                        - match: { prefix: / }
                          route:
                            cluster: app
                            timeout: 0s # it would limit the whole response, and so cut streams and downloads; 15 s if left out
                            # Ends a request in which nothing moves: a hung application, a stalled client or a quiet WebSocket.
                            idle_timeout: 35s
                            upgrade_configs: [{ upgrade_type: websocket }] # the handshake is checked like any request
                # Put your own filters after the check. One before it could answer a request, or change the path that is checked.
                http_filters:
                  - name: envoy.filters.http.ext_authz # vital: this is the check
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      failure_mode_allow: false # vital: a request passes only where Sluice says so
                      status_on_error: { code: ServiceUnavailable }
                      # What goes along besides method, host, path and Authorization. Add each other header that a route or a limit reads.
                      allowed_headers:
                        patterns:
                          # A node needs these to find a key, the client, a method that is overridden, and a forged identity.
                          - { prefix: x-, ignore_case: true } # vital
                          - { prefix: remote-, ignore_case: true } # vital
                          - { exact: sec-websocket-protocol, ignore_case: true }
                          # For routes with cookies = true. The check then gets all cookies: raise http.max_header_bytes if pages have many.
                          # - { exact: cookie, ignore_case: true }
                          - { exact: sec-websocket-key, ignore_case: true }
                          # A browser's preflights are known by these.
                          - { exact: origin, ignore_case: true }
                          - { exact: access-control-request-method, ignore_case: true }
                      http_service:
                        path_prefix: /api/v1/auth/verify/envoy
                        server_uri: { uri: "http://sluice", cluster: sluice, timeout: 5s } # for all tries; 200 ms if left out
                        retry_policy: # another node answers where one is dead, stuck or cannot decide
                          retry_on: connect-failure,reset,gateway-error
                          num_retries: 7 # Envoy may choose the same node again, until the health check has found it
                          retry_back_off: { base_interval: 0.025s, max_interval: 2s }
                        authorization_request:
                          headers_to_add:
                            # The time for one try. This retry_policy has no field for it, and would take max_interval.
                            - { key: x-envoy-upstream-rq-per-try-timeout-ms, value: "2000" }
                            # Every host comes to the application. If your routes differ by host, write its host in place of *.
                            - { key: x-forwarded-site, value: "*" } # vital: or the client chooses another site's rules
                        authorization_response:
                          # Take the place of the client's own.
                          allowed_upstream_headers:
                            patterns:
                              - { prefix: x-auth-, ignore_case: true }
                              - { exact: x-real-ip, ignore_case: true }
                          allowed_client_headers_on_success:
                            patterns:
                              - { prefix: x-ratelimit-, ignore_case: true }
                              - { exact: ratelimit, ignore_case: true }
                              - { exact: ratelimit-policy, ignore_case: true }
                              - { exact: x-balance-remaining, ignore_case: true }
                              - { exact: x-request-id, ignore_case: true }
                          # allowed_client_headers is left out: then a refusal reaches the client with all its headers.
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

  clusters:
    - name: app
      connect_timeout: 1s
      type: STATIC
      load_assignment:
        cluster_name: app
        endpoints:
          - lb_endpoints:
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 9000 } } }
    - name: sluice
      connect_timeout: 0.5s
      type: STATIC # STRICT_DNS where the address is a name
      lb_policy: ROUND_ROBIN
      health_checks:
        - timeout: 1s
          interval: 0.5s
          no_traffic_interval: 0.5s # until the first request; 60 s if left out
          unhealthy_threshold: 1
          healthy_threshold: 1
          http_health_check: { path: "/readyz?noleader" } # stays 200 while the nodes elect a leader
      load_assignment:
        cluster_name: sluice
        # A node that serves without a leader reports itself as degraded. This factor keeps checks from it while any node is healthy.
        policy: { overprovisioning_factor: 10000 }
        endpoints:
          - lb_endpoints:
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8080 } } }
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8081 } } }
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 8082 } } }
