# Run by .ci/run. It starts from nothing; what is on, and each exclusion, has its reason.
version: "2"

run:
  timeout: 10m
  build-tags: [contract]

linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - forbidigo
    - govet
    - ineffassign
    - makezero
    - misspell
    - nolintlint
    - sqlclosecheck
    - staticcheck
    - unconvert
    - unused
    - wastedassign
  settings:
    depguard:
      # Imports point one way: cmd -> node -> {authapi, raftfsm, limiter}.
      rules:
        limiter:
          list-mode: strict
          files: ["**/limiter/**"]
          allow:
            - $gostd
            - sluice/limiter
            - github.com/cespare/xxhash/v2
        limiter-quiet:
          files: ["**/limiter/*.go", "!$test"]
          deny:
            - pkg: net
              desc: the limiter opens no sockets
            - pkg: net/http
              desc: the limiter knows no HTTP
        authapi:
          files: ["**/authapi/**"]
          deny:
            - pkg: github.com/hashicorp
              desc: authapi reaches the cluster through its own interfaces
            - pkg: github.com/dgraph-io
              desc: authapi reads through authapi.State
            - pkg: go.etcd.io
              desc: authapi reads through authapi.State
            - pkg: sluice/raftfsm$
              desc: only sluice/raftfsm/state, which is pure data
            - pkg: sluice/raftfsm/logstore
              desc: only sluice/raftfsm/state, which is pure data
            - pkg: sluice/node
              desc: node imports authapi
            - pkg: sluice/cmd
              desc: nobody imports cmd
        authapi-rules: # the test doubles apply the real rules; nothing else here may
          files: ["**/authapi/**", "!**/authapi/authtest/*.go"]
          deny:
            - pkg: sluice/raftfsm/rules
              desc: only sluice/raftfsm/state, which is pure data
            - pkg: sluice/raftfsm/record
              desc: only sluice/raftfsm/state, which is pure data
        raftfsm:
          files: ["**/raftfsm/**"]
          deny:
            - pkg: github.com/valyala
              desc: raftfsm knows no HTTP
            - pkg: net/http
              desc: raftfsm knows no HTTP
            - pkg: github.com/hashicorp/memberlist
              desc: raftfsm knows no gossip
            - pkg: sluice/authapi
              desc: authapi imports raftfsm/state
            - pkg: sluice/limiter
              desc: the two do not know each other
            - pkg: sluice/node
              desc: node imports raftfsm
            - pkg: sluice/cmd
              desc: nobody imports cmd
        node:
          files: ["**/node/**"]
          deny:
            - pkg: sluice/cmd
              desc: nobody imports cmd
        cmd:
          files: ["**/cmd/sluice/*.go"]
          deny: # of authapi it prints what calls answer with
            - pkg: sluice/limiter
              desc: cmd starts nodes and calls their listeners
            - pkg: sluice/raftfsm
              desc: cmd starts nodes and calls their listeners
        nobody-imports-bench:
          files: ["**/authapi/**", "**/limiter/**", "**/node/**", "**/raftfsm/**"]
          deny:
            - pkg: sluice/bench
              desc: bench is a client
        bench:
          files: ["**/bench/**", "!**/bench/peers/**"] # peers measures Sluice's own log store among others
          deny:
            - pkg: sluice/authapi
              desc: bench sees the public HTTP API only
            - pkg: sluice/limiter
              desc: bench sees the public HTTP API only
            - pkg: sluice/node
              desc: bench sees the public HTTP API only
            - pkg: sluice/raftfsm
              desc: bench sees the public HTTP API only
            - pkg: sluice/cmd
              desc: nobody imports cmd
        client: # services import it, and get no dependency with it
          list-mode: strict
          files: ["**/deploy/clients/go/*.go"]
          allow: [$gostd]
        no-old-packages:
          deny:
            - pkg: github.com/pkg/errors
              desc: errors and fmt do it
            - pkg: io/ioutil
              desc: io and os do it
            - pkg: math/rand$
              desc: math/rand/v2, or crypto/rand where it must not be guessed
        # Each room has the list of what it may import. A new entry is a decision: see CONTRIBUTING.md.
        room-authapi:
          list-mode: strict
          files: ["**/authapi/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/, sluice/limiter$, sluice/raftfsm/state$, github.com/valyala/fasthttp, go.opentelemetry.io/otel]
        room-authapi-account:
          list-mode: strict
          files: ["**/authapi/account/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$, sluice/authapi/idempotency$,
            sluice/authapi/issuer$, sluice/authapi/organization$, sluice/authapi/password$, sluice/authapi/policy$, sluice/authapi/web$,
            sluice/raftfsm/state$, golang.org/x/text]
        room-authapi-browser:
          list-mode: strict
          files: ["**/authapi/browser/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/console$, sluice/authapi/credential$, sluice/authapi/route$, sluice/authapi/web$,
            github.com/valyala/fasthttp]
        room-authapi-cluster:
          list-mode: strict
          files: ["**/authapi/cluster/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/queue$, sluice/authapi/web$, sluice/raftfsm/state$]
        room-authapi-conn:
          list-mode: strict
          files: ["**/authapi/conn/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/quiet$, sluice/authapi/web$, github.com/pires/go-proxyproto, github.com/valyala/fasthttp]
        room-authapi-console:
          list-mode: strict
          files: ["**/authapi/console/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-console-renew:
          list-mode: strict
          files: ["**/authapi/console/renew/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-credential:
          list-mode: strict
          files: ["**/authapi/credential/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/issuer$, sluice/authapi/policy$, sluice/authapi/web$, sluice/limiter/prefetch$,
            sluice/raftfsm/state$, github.com/golang-jwt/jwt/v5, github.com/oklog/ulid/v2, golang.org/x/crypto]
        room-authapi-edge:
          list-mode: strict
          files: ["**/authapi/edge/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/browser$, sluice/authapi/cluster$, sluice/authapi/conn$, sluice/authapi/console$, sluice/authapi/credential$,
            sluice/authapi/identity$, sluice/authapi/issuer$, sluice/authapi/meter$, sluice/authapi/policy$, sluice/authapi/refusal$,
            sluice/authapi/route$, sluice/authapi/router$, sluice/authapi/traffic$, sluice/authapi/web$, sluice/limiter$, sluice/raftfsm/state$,
            github.com/valyala/fasthttp, go.opentelemetry.io/otel]
        room-authapi-gateway:
          list-mode: strict
          files: ["**/authapi/gateway/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/browser$, sluice/authapi/cluster$, sluice/authapi/conn$, sluice/authapi/edge$, sluice/authapi/histogram$,
            sluice/authapi/policy$, sluice/authapi/price$, sluice/authapi/queue$, sluice/authapi/route$, sluice/authapi/web$, sluice/raftfsm/state$,
            github.com/valyala/fasthttp, go.opentelemetry.io/otel, golang.org/x/sys]
        room-authapi-grpcapi:
          list-mode: strict
          files: ["**/authapi/grpcapi/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/gubernatorpb$, sluice/authapi/histogram$, sluice/authapi/policy$, sluice/authapi/quiet$,
            sluice/limiter$, sluice/limiter/calendar$, github.com/envoyproxy/go-control-plane/envoy, go.opentelemetry.io/otel,
            golang.org/x/net, google.golang.org/genproto/googleapis/rpc, google.golang.org/grpc, google.golang.org/protobuf]
        room-authapi-gubernatorpb:
          list-mode: strict
          files: ["**/authapi/gubernatorpb/*.go", "!$test"]
          allow: [$gostd, google.golang.org/grpc, google.golang.org/protobuf]
        room-authapi-hashworker:
          list-mode: strict
          files: ["**/authapi/hashworker/*.go", "!$test"]
          allow: [$gostd, golang.org/x/crypto]
        room-authapi-histogram:
          list-mode: strict
          files: ["**/authapi/histogram/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-idempotency:
          list-mode: strict
          files: ["**/authapi/idempotency/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$, sluice/authapi/web$,
            sluice/raftfsm/state$, golang.org/x/crypto]
        room-authapi-identity:
          list-mode: strict
          files: ["**/authapi/identity/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/web$]
        room-authapi-issuer:
          list-mode: strict
          files: ["**/authapi/issuer/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/textfile$, sluice/authapi/web$, filippo.io/bigmod, github.com/go-jose/go-jose/v4,
            github.com/golang-jwt/jwt/v5]
        room-authapi-keycheck:
          list-mode: strict
          files: ["**/authapi/keycheck/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$, sluice/authapi/issuer$,
            sluice/authapi/policy$, sluice/authapi/web$, sluice/raftfsm/state$]
        room-authapi-meter:
          list-mode: strict
          files: ["**/authapi/meter/*.go", "!$test"]
          allow: [$gostd, sluice/limiter/prefetch$, sluice/raftfsm/state$, golang.org/x/sys]
        room-authapi-oauth:
          list-mode: strict
          files: ["**/authapi/oauth/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/account$, sluice/authapi/browser$, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$,
            sluice/authapi/issuer$, sluice/authapi/password$, sluice/authapi/web$, sluice/raftfsm/state$, github.com/coreos/go-oidc/v3,
            github.com/valyala/fasthttp, golang.org/x/oauth2]
        room-authapi-operator:
          list-mode: strict
          files: ["**/authapi/operator/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/account$, sluice/authapi/cluster$, sluice/authapi/conn$, sluice/authapi/credential$,
            sluice/authapi/issuer$, sluice/authapi/organization$, sluice/authapi/password$, sluice/authapi/policy$,
            sluice/authapi/textfile$, sluice/authapi/web$, sluice/limiter/calendar$, sluice/raftfsm/state$]
        room-authapi-organization:
          list-mode: strict
          files: ["**/authapi/organization/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$, sluice/authapi/idempotency$,
            sluice/authapi/policy$, sluice/authapi/queue$, sluice/authapi/web$, sluice/limiter/calendar$,
            sluice/limiter/prefetch$, sluice/raftfsm/state$, github.com/valyala/fasthttp]
        room-authapi-password:
          list-mode: strict
          files: ["**/authapi/password/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/histogram$, sluice/authapi/queue$, sluice/authapi/quiet$, sluice/raftfsm/state$, golang.org/x/crypto,
            golang.org/x/text]
        room-authapi-policy:
          list-mode: strict
          files: ["**/authapi/policy/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/price$, sluice/authapi/queue$, sluice/authapi/route$, sluice/authapi/web$, sluice/limiter$,
            sluice/limiter/prefetch$, sluice/raftfsm/state$, github.com/valyala/fasthttp]
        room-authapi-price:
          list-mode: strict
          files: ["**/authapi/price/*.go", "!$test"]
          allow: [$gostd, golang.org/x/net]
        room-authapi-queue:
          list-mode: strict
          files: ["**/authapi/queue/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-quiet:
          list-mode: strict
          files: ["**/authapi/quiet/*.go", "!$test"]
          allow: [$gostd, golang.org/x/sys]
        room-authapi-ratelimit:
          list-mode: strict
          files: ["**/authapi/ratelimit/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/edge$, sluice/authapi/gubernatorpb$,
            sluice/authapi/policy$, sluice/authapi/queue$, sluice/authapi/refusal$, sluice/authapi/web$, sluice/limiter$,
            sluice/limiter/calendar$, sluice/raftfsm/state$, github.com/valyala/fasthttp, google.golang.org/protobuf]
        room-authapi-refusal:
          list-mode: strict
          files: ["**/authapi/refusal/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/credential$, sluice/authapi/web$, sluice/limiter$]
        room-authapi-route:
          list-mode: strict
          files: ["**/authapi/route/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/web$, sluice/raftfsm/state$, github.com/valyala/fasthttp]
        room-authapi-router:
          list-mode: strict
          files: ["**/authapi/router/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-textfile:
          list-mode: strict
          files: ["**/authapi/textfile/*.go", "!$test"]
          allow: [$gostd]
        room-authapi-traffic:
          list-mode: strict
          files: ["**/authapi/traffic/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/histogram$]
        room-authapi-usage:
          list-mode: strict
          files: ["**/authapi/usage/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/cluster$, sluice/authapi/edge$, sluice/authapi/meter$, sluice/authapi/organization$,
            sluice/authapi/policy$, sluice/authapi/queue$, sluice/authapi/quiet$, sluice/authapi/web$, sluice/raftfsm/state$]
        room-authapi-web:
          list-mode: strict
          files: ["**/authapi/web/*.go", "!$test"]
          allow: [$gostd, sluice/raftfsm/state$, github.com/oklog/ulid/v2, github.com/valyala/fasthttp, golang.org/x/net, golang.org/x/text]
        room-authapi-why:
          list-mode: strict
          files: ["**/authapi/why/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/account$, sluice/authapi/cluster$, sluice/authapi/edge$, sluice/authapi/operator$,
            sluice/authapi/organization$, sluice/authapi/policy$, sluice/authapi/refusal$, sluice/authapi/web$,
            sluice/raftfsm/state$]
        room-node:
          list-mode: strict
          files: ["**/node/*.go", "!$test"]
          allow: [$gostd, sluice/node/, sluice/authapi$, sluice/authapi/console$, sluice/authapi/grpcapi$, sluice/authapi/hashworker$,
            sluice/authapi/meter$, sluice/authapi/usage$, sluice/authapi/web$, sluice/limiter$, sluice/raftfsm$,
            sluice/raftfsm/logstore$, sluice/raftfsm/state$, go.opentelemetry.io/otel]
        room-node-admin:
          list-mode: strict
          files: ["**/node/admin/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/console$, sluice/authapi/credential$, sluice/authapi/keycheck$,
            sluice/authapi/refusal$, sluice/authapi/textfile$, sluice/authapi/usage$, sluice/authapi/web$,
            sluice/authapi/why$, sluice/limiter$, sluice/node/archive$, sluice/node/backup$, sluice/node/config$,
            sluice/node/consensus$, sluice/node/datadir$, sluice/node/departure$, sluice/node/diagnosis$, sluice/node/door$,
            sluice/node/figures$, sluice/node/gate$, sluice/node/gossip$, sluice/node/logging$, sluice/node/membership$,
            sluice/node/netname$, sluice/node/peer$, sluice/node/privilege$, sluice/node/rotation$, sluice/node/settings$,
            sluice/raftfsm$, sluice/raftfsm/state$, filippo.io/age, golang.org/x/net, golang.org/x/sys]
        room-node-archive:
          list-mode: strict
          files: ["**/node/archive/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/web$, sluice/node/backup$, sluice/node/config$, sluice/node/consensus$,
            sluice/node/datadir$, sluice/node/gate$, sluice/node/logging$, sluice/node/membership$, sluice/node/peer$,
            sluice/raftfsm$, sluice/raftfsm/state$, filippo.io/age]
        room-node-backup:
          list-mode: strict
          files: ["**/node/backup/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/textfile$, sluice/raftfsm$, filippo.io/age]
        room-node-clustertime:
          list-mode: strict
          files: ["**/node/clustertime/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/quiet$, golang.org/x/sys]
        room-node-config:
          list-mode: strict
          files: ["**/node/config/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/credential$, sluice/authapi/grpcapi$, sluice/authapi/issuer$,
            sluice/authapi/policy$,
            sluice/authapi/textfile$, sluice/authapi/usage$, sluice/authapi/web$, sluice/limiter$, sluice/limiter/calendar$,
            sluice/node/backup$, sluice/node/issuers$, sluice/node/logging$, sluice/node/netname$, sluice/node/privilege$,
            sluice/node/routes$, sluice/node/secret$, sluice/node/tomlfile$, sluice/raftfsm/state$, filippo.io/age,
            github.com/pelletier/go-toml/v2, golang.org/x/net]
        room-node-consensus:
          list-mode: strict
          files: ["**/node/consensus/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/histogram$, sluice/authapi/quiet$, sluice/node/backup$, sluice/node/clustertime$,
            sluice/node/config$, sluice/node/datadir$, sluice/node/gate$, sluice/node/logging$, sluice/node/peer$,
            sluice/node/tracing$, sluice/raftfsm$, sluice/raftfsm/logstore$, sluice/raftfsm/state$,
            github.com/hashicorp/go-hclog, github.com/hashicorp/raft]
        room-node-datadir:
          list-mode: strict
          files: ["**/node/datadir/*.go", "!$test"]
          allow: [$gostd, sluice/node/secret$, sluice/raftfsm$, sluice/raftfsm/logstore$, github.com/oklog/ulid/v2]
        room-node-departure:
          list-mode: strict
          files: ["**/node/departure/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/web$, sluice/limiter$, sluice/node/consensus$, sluice/node/datadir$,
            sluice/node/gate$, sluice/node/gossip$, sluice/node/membership$, sluice/node/peer$, sluice/raftfsm$,
            sluice/raftfsm/state$]
        room-node-diagnosis:
          list-mode: strict
          files: ["**/node/diagnosis/*.go", "!$test"]
          allow: [$gostd, sluice/node/datadir$, sluice/node/logging$, sluice/node/peer$]
        room-node-door:
          list-mode: strict
          files: ["**/node/door/*.go", "!$test"]
          allow: [$gostd, sluice/node/datadir$, sluice/node/peer$]
        room-node-figures:
          list-mode: strict
          files: ["**/node/figures/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/histogram$, sluice/authapi/web$, sluice/node/datadir$, sluice/node/logging$, sluice/node/peer$,
            sluice/raftfsm/state$]
        room-node-gate:
          list-mode: strict
          files: ["**/node/gate/*.go", "!$test"]
          allow: [$gostd]
        room-node-gossip:
          list-mode: strict
          files: ["**/node/gossip/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/quiet$, sluice/limiter$, sluice/node/clustertime$, sluice/node/gate$,
            sluice/node/logging$, sluice/node/peer$, sluice/node/secret$, sluice/raftfsm$, sluice/raftfsm/state$,
            github.com/hashicorp/memberlist, github.com/oklog/ulid/v2]
        room-node-issuers:
          list-mode: strict
          files: ["**/node/issuers/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/issuer$, sluice/authapi/textfile$, sluice/node/logging$, sluice/node/secret$,
            sluice/node/tomlfile$]
        room-node-logging:
          list-mode: strict
          files: ["**/node/logging/*.go", "!$test"]
          allow: [$gostd, github.com/hashicorp/go-hclog]
        room-node-membership:
          list-mode: strict
          files: ["**/node/membership/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/quiet$, sluice/authapi/web$, sluice/node/clustertime$, sluice/node/config$,
            sluice/node/consensus$, sluice/node/datadir$, sluice/node/gate$, sluice/node/gossip$, sluice/node/logging$,
            sluice/node/peer$, sluice/node/secret$, sluice/raftfsm$, sluice/raftfsm/state$, github.com/hashicorp/raft,
            github.com/oklog/ulid/v2]
        room-node-metrics:
          list-mode: strict
          files: ["**/node/metrics/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/console$, sluice/authapi/grpcapi$, sluice/authapi/histogram$, sluice/authapi/meter$,
            sluice/authapi/web$, sluice/limiter$, sluice/node/admin$, sluice/node/archive$, sluice/node/clustertime$,
            sluice/node/config$, sluice/node/consensus$, sluice/node/figures$, sluice/node/gate$, sluice/node/gossip$,
            sluice/node/membership$, sluice/node/peer$, sluice/node/rotation$, sluice/node/secret$, sluice/node/settings$,
            sluice/node/tracing$, sluice/raftfsm$, sluice/raftfsm/state$, github.com/hashicorp/raft,
            github.com/prometheus/client_golang, github.com/prometheus/common]
        room-node-netname:
          list-mode: strict
          files: ["**/node/netname/*.go", "!$test"]
          allow: [$gostd, sluice/node/logging$]
        room-node-peer:
          list-mode: strict
          files: ["**/node/peer/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/quiet$, sluice/node/clustertime$, sluice/node/config$, sluice/node/datadir$, sluice/node/gate$,
            sluice/node/logging$, sluice/node/netname$, sluice/node/secret$, sluice/node/tracing$, sluice/raftfsm/state$,
            github.com/fxamacker/cbor/v2, github.com/hashicorp/raft, go.opentelemetry.io/otel]
        room-node-privilege:
          list-mode: strict
          files: ["**/node/privilege/*.go", "!$test"]
          allow: [$gostd, sluice/node/secret$]
        room-node-recovery:
          list-mode: strict
          files: ["**/node/recovery/*.go", "!$test"]
          allow: [$gostd, sluice/node/config$, sluice/node/consensus$, sluice/node/datadir$, sluice/node/logging$, sluice/node/membership$,
            sluice/node/peer$, sluice/raftfsm$, sluice/raftfsm/logstore$, sluice/raftfsm/state$, github.com/hashicorp/raft]
        room-node-rotation:
          list-mode: strict
          files: ["**/node/rotation/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/web$, sluice/node/config$, sluice/node/consensus$, sluice/node/datadir$,
            sluice/node/membership$, sluice/node/peer$, sluice/node/secret$]
        room-node-routes:
          list-mode: strict
          files: ["**/node/routes/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/web$, sluice/node/logging$, sluice/node/netname$, sluice/node/secret$,
            sluice/node/tomlfile$]
        room-node-secret:
          list-mode: strict
          files: ["**/node/secret/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/textfile$, github.com/oklog/ulid/v2]
        room-node-settings:
          list-mode: strict
          files: ["**/node/settings/*.go", "!$test"]
          allow: [$gostd, sluice/authapi$, sluice/authapi/web$, sluice/limiter$, sluice/limiter/calendar$,
            sluice/node/config$, sluice/node/consensus$, sluice/node/gate$,
            sluice/node/logging$, sluice/node/membership$, sluice/node/peer$, sluice/raftfsm$, sluice/raftfsm/state$]
        room-node-tomlfile:
          list-mode: strict
          files: ["**/node/tomlfile/*.go", "!$test"]
          allow: [$gostd, sluice/authapi/textfile$, sluice/node/logging$, sluice/node/secret$, github.com/pelletier/go-toml/v2]
        room-node-tracing:
          list-mode: strict
          files: ["**/node/tracing/*.go", "!$test"]
          allow: [$gostd, go.opentelemetry.io/otel]
        room-raftfsm:
          list-mode: strict
          files: ["**/raftfsm/*.go", "!$test"]
          allow: [$gostd, sluice/raftfsm/, github.com/dgraph-io/badger/v4, github.com/hashicorp/raft]
        room-raftfsm-logstore:
          list-mode: strict
          files: ["**/raftfsm/logstore/*.go", "!$test"]
          allow: [$gostd, github.com/hashicorp/raft, go.etcd.io/bbolt, golang.org/x/sys]
        room-raftfsm-record:
          list-mode: strict
          files: ["**/raftfsm/record/*.go", "!$test"]
          allow: [$gostd, sluice/raftfsm/state$]
        room-raftfsm-rules:
          list-mode: strict
          files: ["**/raftfsm/rules/*.go", "!$test"]
          allow: [$gostd, sluice/raftfsm/record$, sluice/raftfsm/state$]
        room-raftfsm-state:
          list-mode: strict
          files: ["**/raftfsm/state/*.go", "!$test"]
          allow: [$gostd, github.com/fxamacker/cbor/v2]
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|Tick|NewTimer|NewTicker|Sleep)$
          msg: what every replica applies, and the limiter's core, get the time as an argument
        - pattern: ^(rand|mrand|crand)\..*$
          msg: what every replica applies, and the limiter's core, get randomness as an argument
        - pattern: ^os\.(Getenv|LookupEnv|Environ)$
          msg: what every replica applies depends on nothing around it
    errcheck:
      exclude-functions:
        # Their errors say only that the other side has gone, or that there is nothing to undo.
        - (*net/http.Server).Close
        - (*net/http.Server).Serve
        - (net/http.ResponseWriter).Write
        - (net.Conn).SetDeadline
        - (net.Conn).SetReadDeadline
        - (net.Conn).SetWriteDeadline
        - (*os.Process).Signal
        - (*os.Process).Kill
        - os.Remove
        - os.RemoveAll
        - io.WriteString
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - crypto/rand.Read # never fails: it ends the process instead
    staticcheck:
      checks:
        - all
        - -QF* # quick fixes are matters of taste
  exclusions:
    rules:
      # The clock is forbidden to the replicated state machine and to the limiter's core, not to what is around them.
      - linters: [forbidigo]
        # Whatever is not listed here is held to it, so that a new file is.
        path: ^(authapi|bench|cmd|deploy/clients|docs|node)/
      - linters: [forbidigo]
        path: ^(limiter/(limiter|pace|wait|clock|debt_collect)|raftfsm/(compactors|logstore/[a-z_]*))\.go$
      - linters: [forbidigo]
        path: _test\.go
      # A test that stops on the first thing that is wrong needs no error of what it cleans up, and shows errors as text.
      - linters: [errcheck, bodyclose, errorlint]
        path: (_test\.go|test/)
      # Closing what was only read, or what is broken already, has nothing to tell. What was written is synced before.
      - linters: [errcheck]
        text: Error return value of `[A-Za-z.]*\.Close` is not checked
      # Wrong coordinates are what the test is about.
      - linters: [staticcheck]
        path: _test\.go
        text: SA1019

formatters:
  enable: [gofmt]
