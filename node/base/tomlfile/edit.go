package tomlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"sluice/raftfsm/base/textfile"
)

// span is where a value stands in a text, in bytes.
type span struct {
	start, end int
	// dots is what the key has before its last name: "peer." in `peer.listen = …`.
	dots   string
	inline bool // it is inside braces
}

var listElement = regexp.MustCompile(`^(.*)\[(\d+)\]$`)

// Put returns the document data with key set to value, which is written in TOML. Comments, line endings and a byte-order mark stay.
// A key such as "join[1]" names a text in a list, or the place after the list's last text.
func Put(source string, data []byte, key, value string) ([]byte, error) {
	_, text, problem := Parse(source, data)
	if problem != nil {
		return nil, &Error{Mistakes: []Problem{*problem}}
	}
	l := locate(text)
	if old, ok := l.values[key]; ok {
		text = slices.Concat(text[:old.start], []byte(value), text[old.end:])
	} else if element := listElement.FindStringSubmatch(key); element != nil {
		i, _ := strconv.Atoi(element[2]) // it has only digits
		previous, ok := l.values[fmt.Sprintf("%s[%d]", element[1], i-1)]
		if !ok {
			return nil, &Error{Mistakes: []Problem{{Source: source, Key: element[1], Message: fmt.Sprintf("want at least %d texts in the list", max(i, 1))}}}
		}
		text = insert(text, previous.end, ", "+value)
	} else {
		text = l.add(key, value)
	}
	if bytes.HasPrefix(data, []byte(textfile.Mark)) {
		text = insert(text, 0, textfile.Mark)
	}
	return text, nil
}

// add returns the text with a new key. It follows the last key of its table, and is spelled like that key.
func (l *locator) add(key, value string) []byte {
	table, name := cutName(key)
	pair := name + " = " + value
	newline := "\n"
	if bytes.Contains(l.data, []byte("\r\n")) {
		newline = "\r\n"
	}
	last, hasKeys := l.lastValues[table]
	header, hasHeader := l.headers[table]
	switch {
	case hasKeys && last.inline:
		return insert(l.data, last.end, ", "+last.dots+pair)
	case hasKeys:
		return insert(l.data, lineEnd(l.data, last.end), newline+last.dots+pair)
	case hasHeader:
		return insert(l.data, lineEnd(l.data, header), newline+pair)
	case table == "":
		return insert(l.data, 0, pair+newline)
	}
	return insert(l.data, len(l.data), newline+"["+table+"]"+newline+pair+newline)
}

func insert(text []byte, at int, more string) []byte {
	return slices.Concat(text[:at], []byte(more), text[at:])
}

// lineEnd returns the offset of the first line break from at on, or the length of the text.
func lineEnd(text []byte, at int) int {
	if i := bytes.IndexAny(text[at:], "\r\n"); i >= 0 {
		return at + i
	}
	return len(text)
}
