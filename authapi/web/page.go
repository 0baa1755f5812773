package web

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
)

// Bounds of ?limit=.
const (
	pageDefault = 50
	PageMax     = 200
)

const (
	// cursorSum is the length of the checksum in bytes.
	cursorSum = 8
	cursorMax = 800 // bytes of the longest id, which is an owner's
)

// Cursors makes and reads the cursors of one list. A cursor is where a page ended, and a checksum of that and of the list with
// its filters. So a cursor that was cut off, or that another list gave, is refused instead of leading to a wrong page. It
// grants nothing: anybody may know how it is made.
type Cursors struct {
	list string
}

// NewCursors returns the cursors of one list. They are bound to the list's name, to its owner of, and to the values of the query
// parameters in names that decide where a page ends.
func NewCursors(list, of string, names []string, query func(name string) string) Cursors {
	parts := []string{list, of}
	for _, name := range names {
		if !slices.Contains([]string{"organization_id", "limit", "cursor", "format", "include_ended"}, name) {
			parts = append(parts, query(name))
		}
	}
	return Cursors{list: strings.Join(parts, "\x00")}
}

func (p Cursors) sum(next string) []byte {
	sum := sha256.Sum256([]byte(p.list + "\x00" + next))
	return sum[:cursorSum]
}

// Read reads ?limit= and ?cursor=. after is the value that was passed to Cursor, "" for the first page.
func (p Cursors) Read(query func(name string) string) (limit int, after string, err error) {
	limit = pageDefault
	if q := query("limit"); q != "" {
		limit, err = strconv.Atoi(q)
		if err != nil || limit < 1 || limit > PageMax {
			return 0, "", Invalid("limit", "must be a number from 1 to 200")
		}
	}
	if after, err = p.After(query("cursor"), cursorMax); err != nil {
		return 0, "", err
	}
	return limit, after, nil
}

// After returns the value of at most `most` bytes that the cursor q was made from, "" for no cursor.
func (p Cursors) After(q string, most int) (string, error) {
	if q == "" {
		return "", nil
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(q)
	end := len(b) - cursorSum
	if err != nil || end < 1 || end > most || subtle.ConstantTimeCompare(b[end:], p.sum(string(b[:end]))) != 1 {
		return "", Invalid("cursor", "is not a cursor that a list returned")
	}
	return string(b[:end]), nil
}

// Cursor returns the cursor of the page that begins after next, nil for "".
func (p Cursors) Cursor(next string) *string {
	if next == "" {
		return nil
	}
	return new(base64.RawURLEncoding.EncodeToString(append([]byte(next), p.sum(next)...)))
}
