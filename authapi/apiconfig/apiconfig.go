// Package apiconfig declares the sections of the public API's settings, [Auth], [HTTP] and [Mail], with their defaults.
//
// Each package of the API takes the sections that it needs whole. A new setting therefore reaches the code that uses it without a
// change to any other package's Config. The sections have their defaults filled in before a package gets them, and they do not
// change while the server runs. Packages share their slices and only read them.
//
// Settings that can change live, such as limits and routes, are not here: see package policy.
package apiconfig
