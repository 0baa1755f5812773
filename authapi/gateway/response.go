package gateway

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// The errors do not quote the response, because they are logged.
var (
	errStatusLine = errors.New("the response does not begin with an HTTP status line")
	errHeaderLine = errors.New("a header of the response is not well-formed")
	errLength     = errors.New("the response has an invalid Content-Length, or several different ones")
	errCoding     = errors.New("the response has a Transfer-Encoding other than chunked")
)

// response is an upstream's response. Its buffers are reused after the handler returns. Only body lives longer.
type response struct {
	status  int
	http11  bool // its version is HTTP/1.1 or later
	header  fields
	options header.Options // of Connection
	// length is that of the body, or -1 if it is unknown. After a HEAD request, it is the length that a GET would get.
	length  int64
	hasBody bool
	chunked bool
	begun   bool // a part of a body without chunks has arrived with the header
	last    bool // the connection cannot be used for another request
	signsIn bool // see signsInConnection

	body    io.ReadCloser // nil if the whole body is in arrived; after a 101, the connection
	arrived []byte
}

// emptied returns an empty response that uses the buffers of a.
func (a *response) emptied() response {
	return response{header: a.header.emptied(), options: a.options, arrived: a.arrived[:0], length: -1}
}

// readHeader reads the status line and the headers, and works out how the body is framed (RFC 9112). It allocates nothing.
// FuzzResponse compares it with net/http. head means that the request was a HEAD.
func (a *response) readHeader(r *bufio.Reader, head bool) error {
	*a = a.emptied()
	line, err := readLine(r)
	if err != nil {
		return err
	}
	version, rest, _ := bytes.Cut(line, []byte{' '})
	code, _, _ := bytes.Cut(bytes.TrimLeft(rest, " "), []byte{' '})
	major, minor, ok := http.ParseHTTPVersion(string(version))
	status, err := strconv.ParseUint(string(code), 10, 16)
	if !ok || major < 1 || err != nil || len(code) != 3 || status < http.StatusContinue {
		return errStatusLine
	}
	a.status, a.http11 = int(status), major > 1 || minor > 0
	if err := a.header.read(r); err != nil {
		return err
	}
	return a.frame(head)
}

var optionKeepAlive, optionClose = []byte("Keep-Alive"), []byte("Close")

// frame sets the fields that say where the body ends.
func (a *response) frame(head bool) error {
	var length []byte
	for name, value := range a.header.all() {
		switch string(name) {
		case "Content-Length":
			n, err := strconv.ParseUint(string(value), 10, 63)
			if err != nil || length != nil && !bytes.Equal(value, length) {
				return errLength
			}
			a.length, length = int64(n), value
		case "Transfer-Encoding":
			if a.http11 && (a.chunked || !web.EqualFold(value, "chunked")) {
				return errCoding
			}
			a.chunked = a.http11
		case "Www-Authenticate", "Proxy-Authenticate":
			a.signsIn = a.signsIn || signsInConnection(value)
		}
	}
	a.options.Read(a.header.get("Connection"))
	persistent := a.http11 || a.options.Has(optionKeepAlive)
	a.last = !persistent || a.options.Has(optionClose) || a.status == http.StatusSwitchingProtocols
	switch {
	case head:
	case a.status < http.StatusOK, a.status == http.StatusNoContent, a.status == http.StatusNotModified:
		a.length = 0
	case a.chunked:
		a.length, a.hasBody = -1, true
	default:
		a.hasBody, a.last = a.length != 0, a.last || a.length < 0
	}
	return nil
}

// read appends header lines up to the empty line. It refuses control characters, because a client might end a line at them.
func (f *fields) read(r *bufio.Reader) error {
	for {
		line, err := readLine(r)
		if err != nil || len(line) == 0 {
			return err
		}
		if !plainValue(line) {
			return errHeaderLine
		}
		if last := len(f.spans) - 1; last >= 0 && (line[0] == ' ' || line[0] == '\t') {
			// The line continues the previous one. A gateway must join them (RFC 9112, section 5.2).
			if f.spans[last].value < f.spans[last].end {
				f.text = append(f.text, ' ')
			}
			f.text = append(f.text, web.TrimSpace(line)...)
			f.spans[last].end = len(f.text)
			continue
		}
		name, value, found := bytes.Cut(line, []byte{':'})
		if !found {
			return errHeaderLine
		}
		if !header.Canonicalize(name) {
			// A proxy must remove spaces before the colon (RFC 9112, section 5.1). They stay an error in the headers that frame
			// the body, because a server between here and the application may have overlooked those.
			name = bytes.TrimRight(name, " \t")
			if !header.Canonicalize(name) || string(name) == "Content-Length" || string(name) == "Transfer-Encoding" {
				return errHeaderLine
			}
		}
		f.add(name, web.TrimSpace(value))
	}
}

// readLine returns a line without its CRLF or LF. The line is valid until the next read.
func readLine(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadSlice('\n')
	switch {
	case err == nil:
		return bytes.TrimSuffix(line[:len(line)-1], []byte{'\r'}), nil
	case errors.Is(err, io.EOF):
		return nil, io.ErrUnexpectedEOF
	}
	return nil, err
}
