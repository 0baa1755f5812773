package tomlfile

import (
	"bytes"
	"fmt"

	"github.com/pelletier/go-toml/v2/unstable"
)

// Locate finds line and column of every key and list element of a TOML document that is known to parse.
func Locate(data []byte) map[string]Place { return locate(data).places }

func locate(data []byte) *locator {
	l := &locator{
		data: data, places: make(map[string]Place), tables: make(map[string]int),
		values: make(map[string]span), lastValues: make(map[string]span), headers: make(map[string]int),
	}
	l.parser.Reset(data)
	prefix := ""
	for l.parser.NextExpression() {
		node := l.parser.Expression()
		switch node.Kind {
		case unstable.Table:
			prefix = l.enter("", node.Key(), false)
			l.headers[prefix] = int(lastName(node).Offset)
		case unstable.ArrayTable:
			prefix = l.enter("", node.Key(), true)
		case unstable.KeyValue:
			l.keyValue(prefix, node, false)
		}
	}
	return l
}

type locator struct {
	parser unstable.Parser
	data   []byte
	places map[string]Place
	tables map[string]int // how many tables a list of tables has so far
	offset int            // of line
	line   int

	values     map[string]span // by key
	lastValues map[string]span // by table
	headers    map[string]int  // an offset within the line that opens a table
}

// lastName returns where the last part of a node's dotted key stands.
func lastName(node *unstable.Node) (name unstable.Range) {
	for key := node.Key(); key.Next(); {
		name = key.Node().Raw
	}
	return name
}

func end(r unstable.Range) int { return int(r.Offset + r.Length) }

// enter records the parts of a dotted key and returns the whole; more opens a new element of a list of tables.
func (l *locator) enter(prefix string, key unstable.Iterator, more bool) string {
	path := prefix
	for key.Next() {
		path = Join(path, string(key.Node().Data))
		if _, known := l.places[path]; !known {
			l.places[path] = l.place(key.Node().Raw)
		}
		switch n := l.tables[path]; {
		case more && key.IsLast():
			l.tables[path]++
			path = fmt.Sprintf("%s[%d]", path, n)
			l.places[path] = l.place(key.Node().Raw)
		case n > 0:
			path = fmt.Sprintf("%s[%d]", path, n-1)
		}
	}
	return path
}

func (l *locator) keyValue(prefix string, node *unstable.Node, inline bool) {
	path, name := l.enter(prefix, node.Key(), false), lastName(node)
	value := bytes.TrimLeft(l.data[end(name):end(node.Raw)], " \t=")
	at := span{start: end(node.Raw) - len(value), end: end(node.Raw), dots: string(l.data[node.Raw.Offset:name.Offset]), inline: inline}
	table, _ := cutName(path)
	l.values[path], l.lastValues[table] = at, at
	l.value(path, node.Value())
}

func (l *locator) value(path string, node *unstable.Node) {
	switch node.Kind {
	case unstable.InlineTable:
		for children := node.Children(); children.Next(); {
			if child := children.Node(); child.Kind == unstable.KeyValue {
				l.keyValue(path, child, true)
			}
		}
	case unstable.Array:
		i := 0
		for children := node.Children(); children.Next(); i++ {
			child := children.Node()
			element := fmt.Sprintf("%s[%d]", path, i)
			if child.Raw.Length > 0 {
				l.places[element] = l.place(child.Raw)
			}
			if child.Kind == unstable.String {
				l.values[element] = span{start: int(child.Raw.Offset), end: end(child.Raw)}
			}
			l.value(element, child)
		}
	}
}

// place turns an offset into line and column. Keys come in the order of the text, so that it counts on from the last.
func (l *locator) place(r unstable.Range) Place {
	at := int(r.Offset)
	if at < l.offset {
		l.offset, l.line = 0, 0
	}
	for {
		next := bytes.IndexByte(l.data[l.offset:at], '\n')
		if next < 0 {
			return Place{Line: l.line + 1, Column: at - l.offset + 1}
		}
		l.offset += next + 1
		l.line++
	}
}
