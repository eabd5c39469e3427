// Package label generates message bodies that identify themselves. The same Label always gives the same bytes, so a rig
// does not have to keep the bodies that it sent.
package label
