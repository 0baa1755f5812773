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

// A list on its way to the heir, and in the heir's file. Integers are little endian.
//
//	magic (8) · number of lists (2) · for each: length of the leaver's id (1) · id · lost through (8) · ended (8) · slack (8) ·
//	blocks: number of entries (4) · entries of 56 bytes; a block of none ends the list
//	entry   bucket (16) · window number (8) · used (8) · net (8) · limit (8) · window length in seconds (4) · algorithm (1) ·
//	        flags (1) · zero (2)
//
// It is named by the SHA-256 of all its bytes, which the log entry of the leave repeats.
const (
	HandoffMagic = "SLLEAVE1"
	entryLen     = 56
	MaxLists     = 256
	// blockEntries bounds what is in memory at a time while a list is written or read.
	blockEntries = 4096

	entryOverflow  = 1
	entryLost      = 2
	entrySubwindow = 4 // the number is that of a part of a sliding window
)

// Bequest describes a leaver's list of spending to its heir and to the log.
type Bequest struct {
	List       [32]byte // the list's SHA-256
	MarkMillis int64    // for Leave.MarkMillis
	// Applied is the index of the newest leave that the list takes into account. If a later leave made this node an heir, the
	// list is incomplete. The log must then refuse the leave, and the list must be written again.
	Applied uint64
	Bytes   int64
}

type ListWriter struct {
	W      *bufio.Writer
	Digest hash.Hash
	Count  int64
	Err    error
	buf    []byte
}

func (o *ListWriter) Bytes(b []byte) {
	if o.Err != nil {
		return
	}
	o.Digest.Write(b)
	o.Count += int64(len(b))
	_, o.Err = o.W.Write(b)
}

func (o *ListWriter) Head(i *HandoffList) {
	b := append([]byte{byte(len(i.Leaver))}, i.Leaver...)
	for _, v := range []int64{i.LostThrough, i.Ended, i.Slack} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	o.Bytes(b)
}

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
			b = append(b, byte(e.Alg), flags, 0, 0)
		}
		o.Bytes(b)
		o.buf, list = b, list[n:]
	}
}

func (o *ListWriter) End() { o.Bytes([]byte{0, 0, 0, 0}) }

// ReadHandoff reads what WriteBequest wrote, with at most MaxEntries entries, and returns its name. Every value is checked: the
// bytes come from another node, and from a disk.
func ReadHandoff(r io.Reader, maxEntries int) (*Handoff, [32]byte, error) {
	in := listReader{r: bufio.NewReaderSize(r, 64<<10), digest: sha256.New()}
	var name [32]byte
	if string(in.bytes(8)) != HandoffMagic {
		return nil, name, in.fail("not a list")
	}
	q := &Handoff{}
	count := int(binary.LittleEndian.Uint16(in.bytes(2)))
	if count < 1 || count > MaxLists {
		return nil, name, in.fail("number of lists")
	}
	for range count {
		i, list := &HandoffList{}, []HandoffEntry(nil)
		i.Leaver = string(in.bytes(int(in.bytes(1)[0])))
		i.LostThrough, i.Ended, i.Slack = in.int64(), in.int64(), in.int64()
		if i.Leaver == "" || q.of(i.Leaver) != nil || i.Slack < 0 || i.Slack > rule.MaxWireUnit || !inRange(i.LostThrough) || !inRange(i.Ended) {
			return nil, name, in.fail("head of a list")
		}
		for {
			n := int(binary.LittleEndian.Uint32(in.bytes(4)))
			if n == 0 {
				break
			}
			if maxEntries -= n; n > blockEntries || maxEntries < 0 {
				return nil, name, in.fail("number of entries")
			}
			for range n {
				e, ok := in.entry()
				if !ok {
					return nil, name, in.fail("entry")
				}
				list = append(list, e)
			}
		}
		i.setEntries(list)
		for k := 1; k < len(list); k++ {
			if list[k-1].Compare(&list[k].ID, list[k].N) == 0 {
				return nil, name, in.fail("two entries for one window")
			}
		}
		q.Lists = append(q.Lists, i)
	}
	if in.err != nil {
		return nil, name, in.fail("cut short")
	}
	if _, err := in.r.ReadByte(); err == nil {
		return nil, name, in.fail("trailing bytes")
	} else if !errors.Is(err, io.EOF) {
		return nil, name, err
	}
	in.digest.Sum(name[:0])
	return q, name, nil
}

// inRange reports whether a time or a window number is small enough that arithmetic with it cannot overflow.
func inRange(v int64) bool { return v > -rule.MaxWireUnit && v < rule.MaxWireUnit }

type listReader struct {
	r      *bufio.Reader
	digest hash.Hash
	err    error
	buf    [256]byte
}

// bytes are the next n, zeros once something went wrong.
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

func (in *listReader) fail(what string) error {
	if in.err != nil && !errors.Is(in.err, io.EOF) && !errors.Is(in.err, io.ErrUnexpectedEOF) {
		return in.err
	}
	return fmt.Errorf("%w: %s", rule.ErrBequest, what)
}

func (in *listReader) entry() (e HandoffEntry, ok bool) {
	b := in.bytes(entryLen)
	word := func(at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
	copy(e.ID[:], b)
	e.N, e.Used, e.Net, e.Limit = word(16), word(24), word(32), word(40)
	e.Span = rule.SpanOf(int64(binary.LittleEndian.Uint32(b[48:])))
	e.Alg = rule.Algorithm(b[52])
	e.Overflow, e.Lost = b[53]&entryOverflow != 0, b[53]&entryLost != 0
	e.WholeWindow = e.Alg == rule.SlidingWindow && b[53]&entrySubwindow == 0
	rl := rule.Rule{Limit: e.Limit, Window: e.Span.Window(), Algorithm: e.Alg}
	return e, in.err == nil && rule.ValidRule(&rl) && b[53]&^(entryOverflow|entryLost|entrySubwindow) == 0 && b[54] == 0 && b[55] == 0 &&
		e.Used >= 0 && e.Used <= rule.MaxWireUnit && e.Net >= -rule.MaxWireUnit && e.Net <= rule.MaxWireUnit && e.N > -(int64(1)<<60)/e.Span.Length() && e.N < (int64(1)<<60)/e.Span.Length()
}
