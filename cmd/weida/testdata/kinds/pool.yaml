kind: Pool
metadata: {name: example}
spec: {durability: written}
