// Package rig has the steps that the tests below broker/tests share. A step that one package needs stands in that
// package.
package rig
