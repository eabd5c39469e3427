// Package httpapi holds what all routes of a node's HTTP API share: the description of a Route, the Call that a route
// serves, the permissions, strict JSON, and the Refusal with which a route fails.
//
// Packages admin and httpmsg declare the routes. Package admin joins them in one table, from which it serves the ports
// and generates the OpenAPI description.
package httpapi
