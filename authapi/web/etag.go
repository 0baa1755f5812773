package web

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
)

// ETagOf returns the strong validator of a document (RFC 9110, section 8.8.3).
func ETagOf(body []byte) string {
	sum := sha256.Sum256(body)
	return `"` + base64.RawURLEncoding.EncodeToString(sum[:12]) + `"`
}

// TagMatches reports whether one of the tags in If-None-Match is etag, compared weakly (RFC 9110, section 13.1.2).
func TagMatches(lines [][]byte, etag string) bool {
	for _, line := range lines {
		for tag := range bytes.SplitSeq(line, []byte{','}) {
			tag = TrimSpace(tag)
			if string(tag) == "*" || string(bytes.TrimPrefix(tag, []byte("W/"))) == etag {
				return true
			}
		}
	}
	return false
}
