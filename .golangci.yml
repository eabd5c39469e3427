# golangci-lint v2. Run it with `.ci/run lint`. internal/lint enforces which packages may import which.
version: "2"

run:
  tests: true
  build-tags: [system, full]

linters:
  default: none
  enable:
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
          msg: write output to an injected writer and diagnostics to an injected logger
        - pattern: '^os\.(Open|OpenFile|Create|CreateTemp|Mkdir|MkdirAll|MkdirTemp|ReadFile|WriteFile|ReadDir)$'
          msg: file-system calls belong to package fsync
        - pattern: '^os\.(Remove|RemoveAll|Rename|Truncate|Chmod|Chown|Chtimes|Link|Symlink|Stat|Lstat)$'
          msg: file-system calls belong to package fsync
        - pattern: '^time\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTicker|NewTimer)$'
          msg: the core must use an injected clock
  exclusions:
    warn-unused: false
    rules:
      # Tests, tools and commands may call the operating system directly.
      - path: '(_test\.go$|^broker/(brokertest|tests)/|^cmd/|^bench/|^fuzz/|^workload/|^fsync/|^internal/)'
        linters: [forbidigo]
      # Code outside the core may use the system clock.
      - path: '^broker/(client|connector|endpoint|api|access|session|cluster|admin|rabbit|nodecall|internal)/|^broker/queue/(quota|search)/|^broker/\w+\.go$'
        text: 'the core must use an injected clock'
        linters: [forbidigo]
      # The host creates the ticker when it starts.
      - path: '^raftstore/host\.go$'
        text: 'time\.NewTicker'
        linters: [forbidigo]
      # A test may handle only some values of an enum, and its helpers may have parameters that never vary.
      - path: '_test\.go$'
        linters: [exhaustive, unparam]
      - path: '_test\.go$'
        linters: [errcheck]
        text: 'Error return value of .*(Close|Fprint)'
      - path: 'example_test\.go$'
        linters: [errcheck]
        text: 'os\.RemoveAll'

formatters:
  enable: [gofumpt]
  settings:
    gofumpt:
      module-path: weida
  exclusions:
    # The examples are written as programs of another module, where gofumpt groups their imports differently.
    paths: ['^examples/']
