# golangci-lint v2. Run it with `.ci/run lint`. The layering rules stand a second time in layers_test.go, which
# needs nothing but Go; here they are for editors.
version: "2"

run:
  timeout: 15m
  tests: true

linters:
  default: none
  enable:
    - depguard
    - errcheck
    - errorlint
    - exhaustive
    - forbidigo
    - govet
    - ineffassign
    - lll
    - misspell
    - nolintlint
    - staticcheck
    - unparam
    - unused
    - usetesting
  settings:
    errcheck:
      check-blank: false
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*strings.Builder).WriteString
        - (*strings.Builder).WriteByte
        - (*bytes.Buffer).Write
        - (hash.Hash).Write
        - (*github.com/zeebo/xxh3.Hasher).Write
        - (*weida/segment.Hasher).Write
    errorlint:
      asserts: true
      comparison: true
      errorf: true
    exhaustive:
      default-signifies-exhaustive: true
    lll:
      line-length: 120
      tab-width: 1
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1020, -ST1021, -ST1022]
    govet:
      enable: [copylocks, nilness, unusedwrite]
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: '^(fmt\.Print(|f|ln)|print|println)$'
          msg: data goes to a given writer, talk to a given logger
        - pattern: '^os\.(Open|OpenFile|Create|CreateTemp|Mkdir|MkdirAll|MkdirTemp|ReadFile|WriteFile|ReadDir)$'
          msg: file-system calls belong to package fsync
        - pattern: '^os\.(Remove|RemoveAll|Rename|Truncate|Chmod|Chown|Chtimes|Link|Symlink|Stat|Lstat)$'
          msg: file-system calls belong to package fsync
        - pattern: '^time\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTicker|NewTimer)$'
          msg: the core is given its time
    depguard:
      rules:
        segment:
          files: ["**/segment/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, weida/segment, github.com/zeebo/xxh3]
          deny:
            - {pkg: os, desc: segment is pure}
            - {pkg: net, desc: segment is pure}
            - {pkg: time, desc: segment is pure}
        fsync:
          files: ["**/fsync/**/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, weida/fsync, golang.org/x/sys/unix]
        wal:
          files: ["**/wal/*.go", "**/wal/internal/**/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, weida/fsync, weida/segment, weida/wal/internal, github.com/klauspost/compress]
        raftstore:
          files: ["**/raftstore/*.go", "**/raftstore/internal/**/*.go", "!$test"]
          deny:
            - {pkg: weida/broker, desc: no upward arrow}
            - {pkg: github.com/quic-go, desc: raftstore knows no transport}
            - {pkg: net, desc: raftstore knows no transport}
        queue:
          files: ["**/broker/queue/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd]
          deny:
            - {pkg: time, desc: time enters as a timestamp in a command}
            - {pkg: sync, desc: one goroutine owns the state}
        peer:
          files: ["**/broker/peer/*.go", "!$test"]
          list-mode: strict
          allow: [$gostd, weida/raftstore, weida/broker/endpoint, github.com/quic-go/quic-go]
        client:
          files: ["**/broker/client/*.go", "!$test"]
          deny:
            - {pkg: weida/wal, desc: a client has no store}
            - {pkg: weida/raftstore, desc: a client has no store}
            - {pkg: weida/broker/queue, desc: a client is no server}
            - {pkg: weida/broker/control, desc: a client is no server}
            - {pkg: weida/broker/admin, desc: a client is no server}
  exclusions:
    warn-unused: false
    rules:
      # Tests, tools and commands talk to the operating system; tests may build what the core may not.
      - path: '(_test\.go$|^cmd/|^bench/|^fuzz/|^fsync/|^internal/)'
        linters: [forbidigo]
      # Outside the core, time is the operating system's.
      - path: '^broker/(client|connector|endpoint|peer|admin|internal)/|^broker/[a-z_]+\.go$'
        text: 'the core is given its time'
        linters: [forbidigo]
      # The host's start owns the ticker.
      - path: '^raftstore/(host|run)\.go$'
        text: 'time\.NewTicker'
        linters: [forbidigo]
      # A test looks at the cases that it is about, and its helpers say what they could do.
      - path: '_test\.go$'
        linters: [exhaustive, unparam]
      - path: '_test\.go$'
        linters: [errcheck]
        text: 'Error return value of .*(Close|Fprint)'

formatters:
  enable: [gofumpt]
  settings:
    gofumpt:
      module-path: weida
