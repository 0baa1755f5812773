package issuer

import "slices"

// History lists the versions of the cluster's settings that are still kept. The last one is in force. It lets a node notice that an
// entry was removed and added again while the node was away. Without a History, a node knows only what it has seen itself.
type History []Version

// Version is one version of the cluster's settings.
type Version struct {
	Number  uint64
	Fetched []string // the issuers that have an entry without pasted keys
}

// Span is the versions of the settings through which an issuer's keys have been fetched without a break. It includes both ends.
type Span struct {
	First uint64 `cbor:"1,keyasint"`
	Last  uint64 `cbor:"2,keyasint"`
}

// span returns the Span of an issuer that ends with the version in force.
func (h History) span(issuer string) Span {
	if len(h) == 0 {
		return Span{}
	}
	first := len(h) - 1
	for first > 0 && slices.Contains(h[first-1].Fetched, issuer) {
		first--
	}
	return Span{First: h[first].Number, Last: h[len(h)-1].Number}
}

// overlaps reports whether the spans share a version, so that no removal lies between them.
func (s Span) overlaps(other Span) bool { return s.First <= other.Last && other.First <= s.Last }
