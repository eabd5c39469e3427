package ui

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"path"
	"strings"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/admin/adminclient"
	"weida/internal/admin/status"
)

// localHeaders stay on this machine: the secret, the cookies of other programs on the loopback interface, and the
// headers for which a node refuses a browser.
var localHeaders = []string{"Authorization", "Cookie", "Origin", "Cross-Origin", "Sec-Fetch-Site", "Upgrade"}

// errNoRoute means that a node of an earlier release lacks a route that the page uses.
var errNoRoute = errors.New("the node lacks the route")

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
		ModifyResponse: checkRoute,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if errors.Is(err, errNoRoute) {
				err = standIn(w, r, cluster)
			}
			if err != nil {
				sendFailure(w, err)
			}
		},
		ErrorLog: log.New(io.Discard, "", 0), // the browser sees a response that is cut off
	}
}

// checkRoute returns errNoRoute for the answer of an earlier release to a later route. Such a node takes the end of a
// queue's route for a part of the queue's name, and refuses the method.
func checkRoute(response *http.Response) error {
	r := response.Request
	route := r.URL.EscapedPath()
	later := path.Base(route) == "purge" || path.Base(route) == "acknowledge-loss"
	if response.StatusCode == http.StatusNotFound && route == whoamiPath ||
		response.StatusCode == http.StatusMethodNotAllowed && r.Method == http.MethodPost && later {
		return errNoRoute
	}
	return nil
}

const whoamiPath = "/v1/whoami"

// standIn answers a request for a route that the node lacks.
func standIn(w http.ResponseWriter, r *http.Request, cluster *adminclient.Client) error {
	if r.URL.Path != whoamiPath {
		refuse(w, http.StatusConflict, wire.NeedsUpgrade,
			"The node runs an earlier release, which cannot do this over HTTP. Nothing was changed. Upgrade the cluster.")
		return nil
	}
	me, err := inferCaller(r.Context(), cluster)
	if err == nil {
		send(w, http.StatusOK, me)
	}
	return err
}

// inferCaller describes the context's key as far as an earlier release tells. That is only whether it is an admin's.
func inferCaller(ctx context.Context, cluster *adminclient.Client) (status.Caller, error) {
	me := status.Caller{Name: "your key", Role: control.ClientRole, Messages: true}
	me.Permissions = status.Permissions{Publish: []string{}, Consume: []string{}, Admin: []string{}}
	node, err := cluster.Status(ctx)
	switch {
	case adminclient.HasCode(err, wire.NotAllowed):
		return me, nil
	case err == nil:
		me.Role, me.Permissions, me.Messages = control.AdminRole, status.AllPermissions(), node.Messages
	}
	return me, err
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

func send[T status.ErrorBody | status.Caller](w http.ResponseWriter, httpStatus int, body T) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(httpStatus)
	_ = json.NewEncoder(w).Encode(body) // an error means that the browser has gone
}
