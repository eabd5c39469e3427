package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/wire"
)

// localHeaders stay on this machine: the secret, the cookies of other programs on the loopback interface, and the
// headers for which a node refuses a browser.
var localHeaders = []string{"Authorization", "Cookie", "Origin", "Cross-Origin", "Sec-Fetch-Site", "Upgrade"}

// newProxy returns a handler that passes requests to a node.
func newProxy(cluster *adminclient.Client) http.Handler {
	return &httputil.ReverseProxy{
		Transport: cluster.Forwarder(),
		Rewrite: func(r *httputil.ProxyRequest) {
			for _, name := range localHeaders {
				r.Out.Header.Del(name)
			}
			r.Out.Header.Set("X-Weida-Console", "1") // the node audits publishes and peeks that have it
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { sendFailure(w, err) },
		ErrorLog:     log.New(io.Discard, "", 0), // the browser sees a response that is cut off
	}
}

// sendFailure answers a request that no node has answered.
func sendFailure(w http.ResponseWriter, err error) {
	if adminclient.HasCode(err, wire.MutationIndeterminate) {
		body := errorBody(wire.MutationIndeterminate, err.Error())
		body.Outcome = "indeterminate"
		send(w, http.StatusGatewayTimeout, body)
		return
	}
	first, _, _ := strings.Cut(err.Error(), "\n") // each node has a line
	refuse(w, http.StatusBadGateway, wire.NotCommitted, "No node of the cluster answers, and nothing was changed: "+first)
}

// refuse sends an error in the form that a node uses.
func refuse(w http.ResponseWriter, httpStatus int, code wire.Code, message string) {
	send(w, httpStatus, errorBody(code, message))
}

func errorBody(code wire.Code, message string) status.ErrorBody {
	info, _ := wire.Lookup(code)
	return status.ErrorBody{
		Code: fmt.Sprintf("E%d", uint64(code)), Name: info.Name, Message: message, Detail: message,
		Retry: string(info.Retry),
	}
}

func send(w http.ResponseWriter, httpStatus int, body status.ErrorBody) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(httpStatus)
	_ = json.NewEncoder(w).Encode(body) // an error means that the browser has gone
}
