// Package delivery tests how queues deliver: delays, retries, dead letters, priorities, message groups, routing, and
// the commands for incidents.
package delivery
