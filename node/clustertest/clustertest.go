// Package clustertest tests the parts of a node in whole clusters. Each file begins with the name of the package that it tests.
//
// Those packages also have tests of their unexported names. If both kinds were in one directory, Go would compile the rest of the node
// again for each directory.
package clustertest
