// Package web parses and formats the API's HTTP data: problems, strict JSON, forms, ids, times, names, cursors and canonical paths.
//
// Start with [Problem] and [ProblemOf], the one table from errors to responses. [DecodeJSON] reads bodies. Nothing here
// reads the cluster or keeps state between requests.
//
// An error that the table does not list becomes a 500 without details, so a response never reveals a node's internals.
//
// The parsers refuse what two programs could read in different ways: a JSON name that occurs twice, a path with dot segments
// ([CanonicalPath]). Otherwise a proxy or an upstream could act on a request other than the one that was checked.
package web

// SetDefault sets *field to value if it is zero.
func SetDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
