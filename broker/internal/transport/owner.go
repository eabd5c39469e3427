package transport

import "context"

type ownerKey struct{}

// WithOwner returns the context with which a node opens a consumer that has a wire.OpenConsumer.Owner.
func WithOwner(ctx context.Context, owner string) context.Context {
	return context.WithValue(ctx, ownerKey{}, owner)
}

// OwnerOf returns the argument of WithOwner, or "".
func OwnerOf(ctx context.Context) string {
	owner, _ := ctx.Value(ownerKey{}).(string)
	return owner
}

type handoverKey struct{}

// WithHandover returns the context with which a node opens a consumer that has wire.OpenConsumer.HandsOver.
func WithHandover(ctx context.Context) context.Context {
	return context.WithValue(ctx, handoverKey{}, true)
}

// HandsOver reports whether a context comes from WithHandover.
func HandsOver(ctx context.Context) bool { return ctx.Value(handoverKey{}) != nil }

type longDelayKey struct{}

// WithLongDelay returns the context with which a node opens a consumer that has wire.OpenConsumer.DelaysLonger.
func WithLongDelay(ctx context.Context) context.Context {
	return context.WithValue(ctx, longDelayKey{}, true)
}

// DelaysLonger reports whether a context comes from WithLongDelay.
func DelaysLonger(ctx context.Context) bool { return ctx.Value(longDelayKey{}) != nil }
