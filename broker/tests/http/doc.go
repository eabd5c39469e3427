// Package http tests the routes that publish, peek, receive and settle over HTTP.
package http
