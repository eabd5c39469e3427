kind: Quota
metadata: {name: example}
spec: {match: shop/*, queues: 500, bindings: 5000, bytes: 200Gi}
