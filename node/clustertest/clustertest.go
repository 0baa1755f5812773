// Package clustertest tests the parts of a node in whole clusters. Each file begins with the name of the package that it tests.
//
// Those packages also have tests of their unexported names. If both kinds lay in one folder, Go would compile the rest of the node
// again for each folder.
package clustertest
