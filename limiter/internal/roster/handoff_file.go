package roster

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"sluice/limiter/internal/rule"
)

// A handoff has the same format on its way to the heir and in the heir's file. It holds one list of spending for the leaving
// node, and one for each removed node whose share that node had inherited. Integers are little endian, and the numbers in
// parentheses are sizes in bytes. Capitalized names are fields of HandoffList and HandoffEntry, which explain them.
//
//	handoff  magic (8) · number of lists (2) · lists
//	list     length of the node's ID (1) · the node's ID · LostThrough (8) · Ended (8) · Slack (8) · blocks
//	block    number of entries (4) · entries; an empty block ends the list
//	entry    bucket ID (16) · subwindow number (8) · Used (8) · Net (8) · Limit (8) · window length in seconds (4) ·
//	         algorithm (1) · flags (1) · GrantedAfter (1) · zero (1) · Granted (8), only if GrantedAfter is not 0
//
// A handoff is identified by the SHA-256 of all its bytes. The log entry that hands the shares to the heir contains that hash.

const (
	// HandoffMagic is the first eight bytes of a handoff.
	HandoffMagic = "SLLEAVE1"
	// entryLen is the size of an entry in bytes, without a grant.
	entryLen = 56
	// MaxLists is the maximum number of lists in one handoff. Each list holds the spending of one removed node.
	MaxLists = 256
	// blockEntries is the maximum number of entries in a block. It bounds the buffer that writing a list needs.
	blockEntries = 4096

	// These are the bits of an entry's flags.
	entryOverflow  = 1
	entryLost      = 2
	entrySubwindow = 4 // the entry is for one subwindow of a sliding window, so HandoffEntry.N is a subwindow's number
)

// HandoffSummary is the summary of a handoff, in which a leaving node lists what it has spent. The summary is sent to the heir. It also
// supplies the values for the log entry that removes the node (rule.Leave).
type HandoffSummary struct {
	List       [32]byte // the SHA-256 of the handoff
	MarkMillis int64    // the leaving node's high-water mark in Unix milliseconds; it acted in no window that begins later
	// Applied is the log index of the latest node removal that the leaving node knew when it wrote the handoff. A later removal
	// may make the leaving node itself an heir. Its handoff then lacks the counts that it has just inherited. So the log must
	// refuse the handoff, and the node must write a new one.
	Applied uint64
	// Bytes is the size of the handoff.
	Bytes int64
}

// ListWriter writes a handoff to W. For each list, call Head, then Entries any number of times, then End. The caller writes the
// magic and the number of lists first, and flushes W at the end.
type ListWriter struct {
	W      *bufio.Writer
	Digest hash.Hash // the hash of all bytes written so far
	Count  int64     // the number of bytes written so far
	Err    error     // the first error; after it, nothing more is written
	buf    []byte
}

// Bytes writes b unchanged.
func (o *ListWriter) Bytes(b []byte) {
	if o.Err != nil {
		return
	}
	o.Digest.Write(b)
	o.Count += int64(len(b))
	_, o.Err = o.W.Write(b)
}

// Head writes the header of the list l: all that the format stores before the entries.
func (o *ListWriter) Head(l *HandoffList) {
	b := append([]byte{byte(len(l.Leaver))}, l.Leaver...)
	for _, v := range []int64{l.LostThrough, l.Ended, l.Slack} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	o.Bytes(b)
}

// Entries appends entries to the current list, in blocks of at most blockEntries.
func (o *ListWriter) Entries(list []HandoffEntry) {
	for len(list) > 0 {
		n := min(len(list), blockEntries)
		b := binary.LittleEndian.AppendUint32(o.buf[:0], uint32(n))
		for i := range list[:n] {
			e := &list[i]
			b = append(b, e.ID[:]...)
			for _, v := range []int64{e.N, e.Used, e.Net, e.Limit} {
				b = binary.LittleEndian.AppendUint64(b, uint64(v))
			}
			b = binary.LittleEndian.AppendUint32(b, uint32(e.Span.Window()))
			var flags byte
			if e.Overflow {
				flags |= entryOverflow
			}
			if e.Lost {
				flags |= entryLost
			}
			if e.Grid().Subwindows > 1 {
				flags |= entrySubwindow
			}
			b = append(b, byte(e.Alg), flags, e.GrantedAfter, 0)
			if e.GrantedAfter != 0 {
				b = binary.LittleEndian.AppendUint64(b, uint64(e.Granted))
			}
		}
		o.Bytes(b)
		o.buf = b
		list = list[n:]
	}
}

// End ends the current list with an empty block.
func (o *ListWriter) End() { o.Bytes([]byte{0, 0, 0, 0}) }

// ReadHandoff reads a handoff with at most maxEntries entries, and returns it with its SHA-256. It checks every value, because
// the bytes come from another node or from a disk. If the bytes are malformed, the error wraps rule.ErrHandoff.
func ReadHandoff(r io.Reader, maxEntries int) (*Handoff, [32]byte, error) {
	in := listReader{r: bufio.NewReaderSize(r, 64<<10), digest: sha256.New()}
	var digest [32]byte
	magic := in.bytes(len(HandoffMagic))
	if string(magic) != HandoffMagic {
		return nil, digest, in.fail("not a list")
	}
	h := &Handoff{}
	count := int(binary.LittleEndian.Uint16(in.bytes(2)))
	if count < 1 || count > MaxLists {
		return nil, digest, in.fail("number of lists")
	}
	for range count {
		l, entries := &HandoffList{}, []HandoffEntry(nil)
		nameLen := int(in.bytes(1)[0])
		l.Leaver = string(in.bytes(nameLen))
		l.LostThrough = in.int64()
		l.Ended = in.int64()
		l.Slack = in.int64()
		validTimes := inRange(l.LostThrough) && inRange(l.Ended) && l.Slack >= 0 && l.Slack <= rule.MaxWireUnit
		if l.Leaver == "" || h.of(l.Leaver) != nil || !validTimes {
			return nil, digest, in.fail("head of a list")
		}
		for {
			n := int(binary.LittleEndian.Uint32(in.bytes(4)))
			if n == 0 {
				break
			}
			maxEntries -= n
			if n > blockEntries || maxEntries < 0 {
				return nil, digest, in.fail("number of entries")
			}
			for range n {
				e, ok := in.entry()
				if !ok {
					return nil, digest, in.fail("entry")
				}
				entries = append(entries, e)
			}
		}
		l.setEntries(entries)
		for k := 1; k < len(entries); k++ {
			if entries[k-1].Compare(&entries[k].ID, entries[k].N) == 0 {
				return nil, digest, in.fail("two entries for one window")
			}
		}
		h.Lists = append(h.Lists, l)
	}
	if in.err != nil {
		return nil, digest, in.fail("cut short")
	}
	_, err := in.r.ReadByte()
	if err == nil {
		return nil, digest, in.fail("trailing bytes")
	}
	if !errors.Is(err, io.EOF) {
		return nil, digest, err
	}
	in.digest.Sum(digest[:0])
	return h, digest, nil
}

// inRange reports whether a time or a window number is small enough that arithmetic with it cannot overflow.
func inRange(v int64) bool { return v > -rule.MaxWireUnit && v < rule.MaxWireUnit }

// listReader reads the bytes of a handoff and hashes them. It remembers the first error.
type listReader struct {
	r      *bufio.Reader
	digest hash.Hash
	err    error
	buf    [256]byte
}

// bytes returns the next n bytes, or n zeros after an error. The result is valid until the next call.
func (in *listReader) bytes(n int) []byte {
	b := in.buf[:n]
	if in.err == nil {
		_, in.err = io.ReadFull(in.r, b)
		in.digest.Write(b)
	}
	if in.err != nil {
		clear(b)
	}
	return b
}

func (in *listReader) int64() int64 { return int64(binary.LittleEndian.Uint64(in.bytes(8))) }

// fail returns the error for a handoff that cannot be read. If an I/O error occurred, it returns that error. If the handoff is
// malformed or ends too early, it returns an error that wraps rule.ErrHandoff. The parameter what names the faulty part.
func (in *listReader) fail(what string) error {
	if in.err != nil && !errors.Is(in.err, io.EOF) && !errors.Is(in.err, io.ErrUnexpectedEOF) {
		return in.err
	}
	return fmt.Errorf("%w: %s", rule.ErrHandoff, what)
}

// entry reads the next entry, and reports whether all its values are valid.
func (in *listReader) entry() (e HandoffEntry, ok bool) {
	b := in.bytes(entryLen)
	word := func(at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
	copy(e.ID[:], b)
	e.N = word(16)
	e.Used = word(24)
	e.Net = word(32)
	e.Limit = word(40)
	e.Span = rule.SpanOf(int64(binary.LittleEndian.Uint32(b[48:])))
	e.Alg = rule.Algorithm(b[52])
	flags, padding := b[53], b[55]
	e.Overflow = flags&entryOverflow != 0
	e.Lost = flags&entryLost != 0
	e.WholeWindow = e.Alg == rule.SlidingWindow && flags&entrySubwindow == 0
	e.GrantedAfter = b[54]
	if e.GrantedAfter != 0 {
		e.Granted = in.int64() // this overwrites b
	}
	knownFormat := flags&^(entryOverflow|entryLost|entrySubwindow) == 0 && padding == 0
	return e, knownFormat && in.err == nil && e.valid()
}

// valid reports whether e has a valid rule, a grant only where one can exist, and numbers that cannot overflow.
func (e *HandoffEntry) valid() bool {
	if e.GrantedAfter != 0 {
		mayHaveGrant := e.Alg == rule.SlidingWindow && !e.WholeWindow && !e.Overflow
		if !mayHaveGrant || e.Granted <= 0 || e.Granted > rule.MaxWireUnit {
			return false
		}
	}
	rl := rule.Rule{Limit: e.Limit, Window: e.Span.Window(), Algorithm: e.Alg}
	if !rule.ValidRule(&rl) {
		return false
	}
	validUsed := e.Used >= 0 && e.Used <= rule.MaxWireUnit
	validNet := e.Net >= -rule.MaxWireUnit && e.Net <= rule.MaxWireUnit
	maxN := (int64(1) << 60) / e.Span.Length() // so that the window's times in milliseconds cannot overflow
	return validUsed && validNet && e.N > -maxN && e.N < maxN
}
