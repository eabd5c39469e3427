kind: Queue
metadata: {name: example}
spec: {limits: {messages: 1000}, delivery: {maxAttempts: 5}}
