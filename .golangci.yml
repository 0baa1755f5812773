# Run by .ci/run. It starts from nothing; what is on, and each exclusion, has its reason.
version: "2"

run:
  timeout: 10m

linters:
  default: none
  enable:
    - bodyclose
    - depguard
    - errcheck
    - errorlint
    - exhaustive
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
      # Only rules for libraries. cmd/sluice/layers_test.go says which of Sluice's packages may import which.
      rules:
        limiter:
          list-mode: strict
          files: ["**/limiter/**"]
          allow:
            - $gostd
            - sluice/limiter
            - github.com/cespare/xxhash/v2
            - github.com/fxamacker/cbor/v2
        limiter-sockets:
          files: ["**/limiter/**", "!$test"]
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
              desc: authapi reads through replica.State
            - pkg: go.etcd.io
              desc: authapi reads through replica.State
        raftfsm:
          files: ["**/raftfsm/**"]
          deny:
            - pkg: github.com/valyala
              desc: raftfsm knows no HTTP
            - pkg: net/http
              desc: raftfsm knows no HTTP
            - pkg: github.com/hashicorp/memberlist
              desc: raftfsm knows no gossip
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
    exhaustive:
      # Every switch on the algorithm names all algorithms, so that none is treated as another by default.
      default-signifies-exhaustive: false
      # Switches on these types pick out a few values on purpose.
      ignore-types: ['\.(Window|TransferKind|lane)$']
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
      # Package limiter runs the goroutines and reads the clock for the packages below it. Those get the time as an argument.
      # Package longtest only supports tests.
      - linters: [forbidigo]
        path: ^(limiter/[a-z_]*|limiter/base/longtest/longtest|limiter/internal/clock/clock|raftfsm/logstore/[a-z_]*)\.go$
      # The simulator draws its schedules from a seed. It reads no clock either.
      - linters: [forbidigo]
        path: ^limiter/internal/sim/
        text: randomness
      - linters: [forbidigo]
        path: _test\.go
      # Only the limiter's own code chooses between the algorithms.
      - linters: [exhaustive]
        path-except: ^limiter/
      - linters: [exhaustive]
        path: (_test\.go|^limiter/internal/sim/)
      # A test that stops on the first thing that is wrong needs no error of what it cleans up, and shows errors as text.
      - linters: [errcheck, bodyclose, errorlint]
        path: (_test\.go|test/|^limiter/internal/sim/)
      # Closing what was only read, or what is broken already, has nothing to tell. What was written is synced before.
      - linters: [errcheck]
        text: Error return value of `[A-Za-z.]*\.Close` is not checked
      # Wrong coordinates are what the test is about.
      - linters: [staticcheck]
        path: _test\.go
        text: SA1019

formatters:
  enable: [gofmt]
