// Package pools tests queues that share the group of a pool.
package pools
