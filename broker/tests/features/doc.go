// Package features uses each feature of the README on whole nodes, as an application or an operator would. It is the
// part of broker/tests that the default tier runs. The packages beside it go into detail, and have the build tag full.
package features
