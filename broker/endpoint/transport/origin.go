package transport

import "context"

type originKey struct{}

// WithOrigin gives the address of a node's caller to the node's own client, which passes it on with the streams that
// it opens under the context.
func WithOrigin(ctx context.Context, address string) context.Context {
	return context.WithValue(ctx, originKey{}, address)
}

// OriginOf returns the address that WithOrigin has set, or "".
func OriginOf(ctx context.Context) string {
	address, _ := ctx.Value(originKey{}).(string)
	return address
}
