kind: Connector
metadata: {name: example}
spec:
  protocol: file
  direction: sink
  address: out.txt
  queue: example
  evidence: flushed
  loss: duplicates
