// Package systemtest holds no code: its tests build the program, run whole clusters of it as a user would, and see them
// through the public API only. Tests that take long, or need an installed program, have names that end with _Long: `go test ./...` skips
// them, and `.ci/run` and `.ci/run full` run them.
package systemtest
