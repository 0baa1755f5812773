package chatusage

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"strings"
)

const (
	// maxInflated bounds a body that is inflated, in bytes.
	maxInflated = 1 << 20
	// maxCompressed bounds what is read ahead, because empty blocks inflate to nothing. It leaves room for the format's own bytes.
	maxCompressed = maxInflated + 16<<10
)

// inflater opens a compressed body. It reads no more than the compressed bytes.
type inflater func(*bufio.Reader) (io.Reader, error)

var inflaters = map[string]inflater{"gzip": openGzip, "x-gzip": openGzip, "deflate": openDeflate}

func openGzip(r *bufio.Reader) (io.Reader, error) { return gzip.NewReader(r) }

// openDeflate also accepts data without zlib's header, as some clients send it (RFC 9110, section 8.4.1.2).
func openDeflate(r *bufio.Reader) (io.Reader, error) {
	head, err := r.Peek(2)
	if err != nil {
		return nil, err
	}
	if head[0]&0x0f == 8 && (int(head[0])<<8|int(head[1]))%31 == 0 { // RFC 1950, section 2.2
		return zlib.NewReader(r)
	}
	return flate.NewReader(r), nil
}

// Inflate returns the body to give to [NewRequest]. coding is its Content-Encoding.
//
// If the body is gzip or deflate, and a request for a stream or for the usage, the result is inflated. length is then how many bytes the
// Request will return. Any other body keeps its bytes, also one that is damaged, or that inflates to more than limit or 1 MiB.
// After an error, body must repeat that error.
//
// Inflate reads ahead, and keeps only the compressed bytes, in ahead. So it inflates them twice, and a bomb takes no more memory than its
// own size. If a write to ahead fails, the result lacks bytes and must not be sent.
func Inflate(body io.Reader, coding string, limit int64, ahead io.ReadWriter) (result io.Reader, length int64, inflated bool) {
	open := inflaters[strings.ToLower(coding)]
	if open == nil {
		return body, 0, false
	}
	compressed := &io.LimitedReader{R: io.TeeReader(body, ahead), N: maxCompressed}
	length, ok := editedLength(bufio.NewReader(compressed), open, min(limit, maxInflated))
	if !ok || compressed.N == 0 {
		return io.MultiReader(ahead, body), 0, false
	}
	plain, err := open(bufio.NewReader(ahead))
	if err != nil { // it has accepted the same bytes before, so ahead has failed
		return ahead, 0, false
	}
	return io.MultiReader(plain), length, true // a MultiReader releases plain at its end, long before the response ends
}

// editedLength returns the length of a compressed body after its edit. ok is false if the body is to stay as it is.
func editedLength(compressed *bufio.Reader, open inflater, limit int64) (length int64, ok bool) {
	plain, err := open(compressed)
	if err != nil {
		return 0, false
	}
	bounded := &io.LimitedReader{R: plain, N: limit + 1}
	r := NewRequest(bounded)
	for r.err == nil {
		r.fill(r.src.Size())
		length += int64(r.out.Len())
		r.out.Reset()
		otherObject := r.place == afterObject && !r.wantsUsage
		if otherObject || r.place == elsewhere { // such an upload must not wait
			return 0, false
		}
	}
	if !r.wantsUsage || bounded.N == 0 || !errors.Is(r.err, io.EOF) {
		return 0, false
	}
	_, err = compressed.Peek(1) // bytes after the compressed data would get lost
	return length, errors.Is(err, io.EOF)
}
