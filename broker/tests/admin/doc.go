// Package admin tests the admin API of real nodes, their resources and notices, and what each client may do.
package admin
