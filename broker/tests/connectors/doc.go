// Package connectors tests how nodes place, run and stop connectors.
package connectors
