package tomlfile

import (
	"fmt"

	"github.com/pelletier/go-toml/v2/unstable"
)

// Each value's place is kept under its whole path. Without these bounds, a text would cost the square of its length.
const (
	maxDepth = 16   // the parts of a key, and the lists around its value
	maxPath  = 1024 // bytes
)

// nesting is how deep a value lies.
type nesting struct{ depth, bytes int }

// checkNesting returns the problem of the first key that exceeds the bounds, or nil. It stops at a syntax error.
func checkNesting(source string, text []byte) *Problem {
	var parser unstable.Parser
	var table nesting
	for parser.Reset(text); parser.NextExpression(); {
		node, fits := parser.Expression(), true
		switch node.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = nesting{}.below(node)
			fits = table.fits()
		case unstable.KeyValue:
			fits = table.holds(node)
		}
		if !fits {
			return &Problem{Source: source, Line: parser.Shape(lastName(node)).Start.Line, Column: 1, Message: tooDeep}
		}
	}
	return nil
}

var tooDeep = fmt.Sprintf("keys, lists and tables may be nested %d deep, and a whole key may have %d bytes", maxDepth, maxPath)

func (n nesting) fits() bool { return n.depth <= maxDepth && n.bytes <= maxPath }

// below adds a node's key.
func (n nesting) below(node *unstable.Node) nesting {
	for key := node.Key(); key.Next(); {
		n = nesting{n.depth + 1, n.bytes + len(key.Node().Data) + 1}
	}
	return n
}

// holds reports whether all of a node that lies so deep is within the bounds.
func (n nesting) holds(node *unstable.Node) bool {
	switch node.Kind {
	case unstable.KeyValue:
		return n.below(node).holds(node.Value())
	case unstable.Array:
		n.depth++
	}
	for children := node.Children(); n.fits() && children.Next(); {
		if !n.holds(children.Node()) {
			return false
		}
	}
	return n.fits()
}
