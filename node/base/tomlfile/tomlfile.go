// Package tomlfile writes a TOML document and environment variables into a struct, and remembers where each value came from.
//
// [Parse] reads the text, [Locate] finds the line of each key, and a [Setter] writes the values. [Origins] keeps the places, so
// that later checks can point to them too. [Put] changes one value of a text.
//
// An ordinary TOML decoder stops at the first problem. Here only a syntax error does: the Setter reports every unknown key and
// every value of the wrong type as a [Problem] with its place. A syntax error quotes at most one character, because the line may
// contain a secret.
//
// The package is separate from package config because it knows no setting. It works by reflection on the struct's toml tags.
// Package config defines which settings exist and what they mean.
package tomlfile

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// Problem is one thing that is wrong with a configuration.
type Problem struct {
	Source  string // the file, or the environment variable; "" if neither sets the key
	Line    int    // from 1, within the file; 0 if unknown
	Column  int    // from 1, in bytes; 0 if unknown
	Key     string // as in "limits.anonymous.window" or "routes[0].upstream"; "" for a problem of the text as a whole
	Message string // never quotes a secret
}

// String is "FILE:LINE:COLUMN: key: message", without the parts that are not known.
func (m Problem) String() string {
	var b strings.Builder
	if m.Source != "" {
		b.WriteString(m.Source)
		if m.Line > 0 {
			fmt.Fprintf(&b, ":%d:%d", m.Line, m.Column)
		}
		b.WriteString(": ")
	}
	if m.Key != "" {
		b.WriteString(m.Key + ": ")
	}
	b.WriteString(m.Message)
	return b.String()
}

// Error lists every problem in a file, in the order of the file.
type Error struct {
	Mistakes []Problem
}

// Error is one line per problem.
func (e *Error) Error() string {
	const shown = 100
	var lines []string
	for _, m := range e.Mistakes[:min(len(e.Mistakes), shown)] {
		lines = append(lines, m.String())
	}
	if more := len(e.Mistakes) - shown; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n")
}

// Place is where a setting was made.
type Place struct {
	Source       string
	Line, Column int
	Environment  bool
}

// String returns the source, with the line if there is one.
func (p Place) String() string {
	if p.Line > 0 {
		return fmt.Sprintf("%s:%d", p.Source, p.Line)
	}
	return p.Source
}

// Origins remembers where each setting was made, by key. It is filled while loading and only read afterwards.
type Origins struct {
	file   string
	places map[string]Place
	given  map[string]bool // the keys inside tables, which have no place if one variable sets the whole table
	zero   map[string]bool // the keys of numbers and durations that were set to 0
	// inherited has the keys that have taken their value from another key, with that key.
	inherited map[string]string
}

// NewOrigins returns empty origins. Problems of keys that nothing sets are attributed to file.
func NewOrigins(file string) *Origins {
	return &Origins{file: file, places: map[string]Place{}, given: map[string]bool{}, zero: map[string]bool{}, inherited: map[string]string{}}
}

// Clone returns a copy that can be changed. The copy of nil is empty.
func (o *Origins) Clone() *Origins {
	if o == nil {
		return NewOrigins("")
	}
	return &Origins{file: o.file, places: maps.Clone(o.places), given: maps.Clone(o.given), zero: maps.Clone(o.zero), inherited: maps.Clone(o.inherited)}
}

// File returns the file that NewOrigins got.
func (o *Origins) File() string { return o.file }

// Add notes the places of a document's keys. source names the document.
func (o *Origins) Add(source string, places map[string]Place) {
	for key, p := range places {
		p.Source = source
		o.places[key] = p
	}
}

// Inherit notes that key has taken its whole value from the key from. It then counts as set, at the place of from.
func (o *Origins) Inherit(key, from string) { o.inherited[key] = o.source(from) }

// Inherited reports whether key, or a table or list around it, has taken its value from another key.
func (o *Origins) Inherited(key string) bool { return o != nil && o.source(key) != key }

// source returns the key under which the value of key was written.
func (o *Origins) source(key string) string {
	if len(o.inherited) == 0 {
		return key
	}
	for outer := key; outer != ""; outer = enclosing(outer) {
		if from, ok := o.inherited[outer]; ok {
			return from + key[len(outer):]
		}
	}
	return key
}

// enclosing returns the key of the table or list around key, or "".
func enclosing(key string) string { return key[:max(strings.LastIndexAny(key, ".["), 0)] }

// Of returns the place of exactly this key, or the zero value.
func (o *Origins) Of(key string) Place { return o.places[o.source(key)] }

// HasPrefix reports whether a key that begins with prefix was set.
func (o *Origins) HasPrefix(prefix string) bool {
	if o == nil {
		return false
	}
	for key := range o.places {
		if strings.HasPrefix(key, prefix) {
			return true
		}
	}
	return false
}

// At returns the place of key, or of the nearest enclosing table or list that was set.
func (o *Origins) At(key string) (Place, bool) {
	if o == nil {
		return Place{}, false
	}
	for key = o.source(key); key != ""; key = enclosing(key) {
		if p, ok := o.places[key]; ok {
			return p, true
		}
	}
	return Place{}, false
}

// Problem makes the Problem for key, at the place where key was set.
func (o *Origins) Problem(key, format string, args ...any) Problem {
	m := Problem{Key: key, Message: fmt.Sprintf(format, args...)}
	if p, ok := o.At(key); ok {
		m.Source, m.Line, m.Column = p.Source, p.Line, p.Column
	} else if o != nil {
		m.Source = o.file
	}
	return m
}

// Named reports whether key itself was set.
func (o *Origins) Named(key string) bool {
	_, ok := o.places[o.source(key)]
	return ok
}

// Omitted reports whether the loaded settings have no value for key. Unlike Named, it also looks into a variable's table. With nil
// origins, nothing counts as omitted.
func (o *Origins) Omitted(key string) bool {
	return o != nil && !o.Named(key) && !o.given[o.source(key)]
}

// Exactly returns the place where key, or something inside it, was set. Unlike At, it ignores enclosing tables.
func (o *Origins) Exactly(key string) (Place, bool) {
	if o == nil {
		return Place{}, false
	}
	key = o.source(key)
	if p, ok := o.places[key]; ok {
		return p, true
	}
	p, ok := o.places[key+"[0]"]
	if ok {
		return p, true
	}
	// A variable of the environment sets one key of a table and not the table.
	for _, known := range slices.Sorted(maps.Keys(o.places)) {
		if strings.HasPrefix(known, key+".") {
			return o.places[known], true
		}
	}
	return Place{}, false
}

// Forget drops the places of key and of everything in it.
func (o *Origins) Forget(key string) {
	within := func(known string) bool {
		rest, ok := strings.CutPrefix(known, key)
		return ok && (rest == "" || rest[0] == '.' || rest[0] == '[')
	}
	maps.DeleteFunc(o.places, func(known string, _ Place) bool { return within(known) })
	maps.DeleteFunc(o.given, func(known string, _ bool) bool { return within(known) })
	maps.DeleteFunc(o.zero, func(known string, _ bool) bool { return within(known) })
	maps.DeleteFunc(o.inherited, func(known, _ string) bool { return within(known) })
}

// ReplacedZeros returns the numbers and durations that were set to 0, and that now have another value in the struct root.
func (o *Origins) ReplacedZeros(root any) (replaced []Value) {
	if o == nil || len(o.zero) == 0 {
		return nil
	}
	for key, v := range leaves("", reflect.ValueOf(root)) {
		if o.zero[key] && !reflect.Indirect(v).IsZero() {
			replaced = append(replaced, Value{key, valueText(v)})
		}
	}
	return replaced
}

// noteNumber remembers whether key was set to 0.
func (o *Origins) noteNumber(key string, n int64) {
	if n == 0 {
		o.zero[key] = true
	}
}

// Join returns the dotted key of an entry in the table prefix, which is "" for the top level.
func Join(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

// splitKey takes "routes[0].rules[1].cost" apart: routes, 0, rules, 1, cost.
func splitKey(key string) []string {
	return strings.FieldsFunc(key, func(r rune) bool { return r == '.' || r == '[' || r == ']' })
}

// EnvironmentName is the variable that overrides a setting: "limits.anonymous.limit" is SLUICE_LIMITS__ANONYMOUS__LIMIT.
func EnvironmentName(key string) string {
	return EnvironmentPrefix + strings.ToUpper(strings.Join(splitKey(key), "__"))
}

// EnvironmentPrefix begins the name of every environment variable that holds a setting.
const EnvironmentPrefix = "SLUICE_"

// ServiceLink matches the variables that Kubernetes sets in every pod for a Service whose name begins with sluice.
var ServiceLink = regexp.MustCompile(`^SLUICE_([A-Z0-9_]+_)?(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT|PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$`)
