// Package httpmsg serves the message routes of a node's HTTP API: publish, peek, receive and settle. It reads requests,
// limits them and writes responses. Package gateway does the work, as a client of the node.
package httpmsg
