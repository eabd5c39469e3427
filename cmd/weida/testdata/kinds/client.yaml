kind: Client
metadata: {name: example}
spec:
  fingerprint: sha256:abababababababababababababababababababababababababababababababab
  publish: [example]
