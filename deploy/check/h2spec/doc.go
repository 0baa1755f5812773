// Package h2spec tests a node's HTTP/2 with the conformance suite h2spec. It has only tests. It is a separate module, so that Sluice
// does not depend on the suite. `.ci/run h2spec` runs it.
package h2spec
