kind: QueueDefaults
metadata: {name: example}
spec: {match: shop/*, queue: {limits: {messages: 500}}}
