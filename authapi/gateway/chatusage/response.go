package chatusage

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// maxEvent bounds the bytes of an event that are held back. A longer event passes unread.
const maxEvent = 16 << 10

// Hide returns a stream of server-sent events without those that have only the usage. Each other event passes as soon as it is complete.
func Hide(stream io.ReadCloser) io.ReadCloser {
	return &hider{Closer: stream, src: bufio.NewReader(stream)}
}

type hider struct {
	io.Closer
	src *bufio.Reader
	err error        // that ended src
	out bytes.Buffer // passed, but not yet read

	event   []byte // the part of the current event that is held back
	passing bool   // the current event is too long, and its beginning has been passed
	midLine bool   // the last piece did not end its line
}

// Read implements io.Reader.
func (h *hider) Read(p []byte) (int, error) {
	for h.out.Len() == 0 {
		if h.err != nil {
			return 0, h.err
		}
		h.readLine()
	}
	// Events that have arrived together pass together, or each would cost a write to the client.
	for h.err == nil && h.out.Len() < len(p) && h.hasLine() {
		h.readLine()
	}
	return h.out.Read(p)
}

// hasLine reports whether a whole line can be read without waiting.
func (h *hider) hasLine() bool {
	arrived, _ := h.src.Peek(h.src.Buffered()) // cannot fail
	return bytes.IndexByte(arrived, '\n') >= 0
}

// readLine takes the next line, or a piece of a long one.
func (h *hider) readLine() {
	line, err := h.src.ReadSlice('\n')
	blank := !h.midLine && len(bytes.TrimRight(line, "\r\n")) == 0
	h.midLine = errors.Is(err, bufio.ErrBufferFull)
	if !h.midLine {
		h.err = err
	}
	h.event = append(h.event, line...)
	switch {
	case blank || h.err != nil:
		if h.passing || !hasOnlyUsage(h.event) {
			h.out.Write(h.event)
		}
		h.passing = false
	case h.passing || len(h.event) > maxEvent:
		h.out.Write(h.event)
		h.passing = true
	case h.event[0] == ':' && !h.midLine: // a comment keeps the connection alive, so it must not wait for an event
		h.out.Write(h.event)
	default:
		return
	}
	h.event = h.event[:0]
}

// hasOnlyUsage reports whether an event states the usage, and has neither a choice nor an error.
func hasOnlyUsage(event []byte) bool {
	if !bytes.Contains(event, []byte(`_tokens"`)) { // this spares nearly all events the decoding
		return false
	}
	var data []byte
	for line := range bytes.Lines(event) {
		if text, ok := bytes.CutPrefix(line, []byte("data:")); ok {
			data = append(data, text...)
		}
	}
	var chunk struct {
		Type         string // only the events of other formats have one
		Choices      []struct{}
		Usage, Error *struct{}
	}
	if json.Unmarshal(data, &chunk) != nil {
		return false
	}
	return chunk.Usage != nil && len(chunk.Choices) == 0 && chunk.Error == nil && chunk.Type == ""
}
