kind: Exchange
metadata: {name: example}
spec: {type: topic, internal: true}
