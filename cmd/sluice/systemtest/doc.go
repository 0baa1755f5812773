// Package systemtest and its folders have only tests. They build the binary, run whole clusters as a user would, and observe them
// through the public API only. Tests that take long, or need an installed program, have names that end with _Long: `go test ./...` skips
// them, and `.ci/run` and `.ci/run full` run them.
package systemtest
