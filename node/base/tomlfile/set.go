package tomlfile

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pelletier/go-toml/v2"

	"sluice/node/base/logging"
)

// Setter writes what TOML or the environment says into a struct and notes what does not fit.
type Setter struct {
	// SkipEmpty is called for each variable that is empty, and reports whether to ignore it. If it is nil, none is ignored.
	SkipEmpty func(variable, key string, typ reflect.Type) bool
	// Unit returns how to write the value of a key that people tend to write in another unit, and otherwise "". It ends the refusal of
	// such a value, in place of a guess. The keys within such a table get no guess either. Unit may be nil.
	Unit func(key string) string

	root     reflect.Value // the struct
	origins  *Origins
	kept     bool // the values are in force already: texts are taken as they are
	problems []Problem
}

// NewSetter returns a setter for the struct that target points to. If kept is set, texts are not checked for odd characters.
func NewSetter(target any, origins *Origins, kept bool) *Setter {
	return &Setter{root: reflect.ValueOf(target).Elem(), origins: origins, kept: kept}
}

// Problems returns what did not fit so far.
func (s *Setter) Problems() []Problem { return s.problems }

// SetDocument writes all values of a parsed document.
func (s *Setter) SetDocument(document map[string]any) { s.setTable(s.root, "", document) }

var (
	durationType = reflect.TypeFor[Duration]()
	listsType    = reflect.TypeFor[Lists]()
	secretType   = reflect.TypeFor[Secret]()
)

// Fail notes a problem at the place where key was set.
func (s *Setter) Fail(key, format string, args ...any) {
	s.problems = append(s.problems, s.origins.Problem(key, format, args...))
}

func (s *Setter) unit(key string) string {
	if s.Unit == nil {
		return ""
	}
	return s.Unit(key)
}

// failValue is Fail for a value of the wrong type.
func (s *Setter) failValue(key, format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	if s.unit(key) != "" {
		message += ": " + s.unit(key)
	}
	s.Fail(key, "%s", message)
}

// setTable sets the fields of a struct.
func (s *Setter) setTable(v reflect.Value, key string, table map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(table)) {
		field, ok := FieldNamed(v, name)
		if !ok {
			known := FieldNames(v.Type())
			hint := cmp.Or(advice(v, name), belongs(s.root.Type(), key, name))
			if hint == "" && s.unit(key) == "" {
				hint = Suggest(name, known)
			}
			s.Fail(Join(key, name), "%s", unknownKey(hint, known))
			continue
		}
		s.origins.given[Join(key, name)] = true
		s.set(field, Join(key, name), table[name])
	}
}

// set writes a value as TOML has it.
func (s *Setter) set(v reflect.Value, key string, value any) {
	switch v.Type() {
	case durationType:
		text, ok := value.(string)
		if !ok {
			s.Fail(key, `want a duration in quotes with its unit, as in "15m", not %s`, describe(value))
			return
		}
		s.setDuration(v, key, text)
		return
	case reflect.TypeFor[Texts]():
		if text, ok := value.(string); ok {
			value = []any{text}
		}
	case reflect.TypeFor[Scalars]():
		if _, nested := value.(map[string]any); nested {
			s.Fail(key, "want a value or a list, not a table: put a name with dots in quotes")
			return
		}
		value = scalarTexts(value)
	case reflect.TypeFor[Tables]():
		if _, isList := value.([]any); !isList {
			value = []any{value}
		}
	case listsType:
		if _, isTable := value.(map[string]any); !isTable {
			var list Texts
			s.set(reflect.ValueOf(&list).Elem(), key, value)
			v.Set(reflect.ValueOf(Lists{anyKey: list}))
			return
		}
		v.Set(reflect.MakeMap(listsType)) // an empty table differs from no setting
	case secretType:
		text, ok := value.(string)
		if !ok {
			s.Fail(key, "want a text in quotes") // what stands there may be the secret
			return
		}
		v.SetString(text)
		return
	}
	switch v.Kind() {
	case reflect.String:
		text, ok := value.(string)
		if !ok {
			s.Fail(key, "want a text in quotes, not %s", describe(value))
			return
		}
		s.setString(v, key, text)
	case reflect.Bool:
		b, ok := value.(bool)
		if !ok {
			s.Fail(key, "want true or false, not %s%s", describe(value), inQuotes(value))
			return
		}
		v.SetBool(b)
	case reflect.Int, reflect.Int64, reflect.Uint64:
		n, ok := value.(int64)
		if !ok && s.unit(key) != "" {
			s.failValue(key, "want a whole number")
			return
		}
		f, isFloat := value.(float64)
		if isFloat && f > 0 && f <= 1 && strings.Contains(key, ".notify_at[") {
			s.Fail(key, "want a whole percentage, not a fraction: write %.0f", max(100*f, 1))
			return
		}
		if isFloat && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
			s.Fail(key, "want a whole number: write it without a point, as %d", int64(f))
			return
		}
		if !ok {
			s.Fail(key, "want a whole number, not %s%s", describe(value), inQuotes(value))
			return
		}
		s.setInteger(v, key, n)
	case reflect.Float64:
		switch n := value.(type) {
		case float64:
			v.SetFloat(n)
		case int64:
			v.SetFloat(float64(n))
		default:
			s.Fail(key, "want a number, not %s", describe(value))
		}
	case reflect.Pointer: // a setting for which 0 differs from no value
		v.Set(reflect.New(v.Type().Elem()))
		s.set(v.Elem(), key, value)
	case reflect.Struct:
		table, ok := value.(map[string]any)
		if !ok {
			s.failValue(key, "want a table, not %s", describe(value))
			return
		}
		s.setTable(v, key, table)
	case reflect.Map:
		table, ok := value.(map[string]any)
		if !ok {
			s.Fail(key, "want a table, not %s", describe(value))
			return
		}
		for _, name := range slices.Sorted(maps.Keys(table)) {
			element := reflect.New(v.Type().Elem()).Elem()
			s.set(element, Join(key, name), table[name])
			setIndex(v, name, element)
		}
	case reflect.Slice:
		list, ok := value.([]any)
		if !ok {
			s.failValue(key, "want a list in brackets, not %s", describe(value))
			return
		}
		out := reflect.MakeSlice(v.Type(), len(list), len(list))
		for i, element := range list {
			s.set(out.Index(i), fmt.Sprintf("%s[%d]", key, i), element)
		}
		v.Set(out)
	default:
		panic("config: no rule for " + v.Type().String()) // a new kind of field, which every test would meet
	}
}

// scalarTexts returns a value or a list as a list, in which whole numbers and truth values are texts.
func scalarTexts(value any) []any {
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	list = slices.Clone(list)
	for i, element := range list {
		switch element.(type) {
		case bool, int64:
			list[i] = fmt.Sprint(element)
		}
	}
	return list
}

// inQuotes is a hint for a number or a truth value that is written as a text.
func inQuotes(value any) string {
	text, ok := value.(string)
	if _, err := strconv.ParseInt(text, 10, 64); ok && (err == nil || text == "true" || text == "false") {
		return ": take the quotes out"
	}
	return ""
}

func (s *Setter) setString(v reflect.Value, key, text string) {
	if document, ok := v.Interface().(Document); ok {
		if err := document.CheckText(text); err != nil {
			s.Fail(key, "%v", err)
			text = "(invalid)" // so that no other check reports the setting as missing
		}
	} else if problem := TextProblem(text); problem != "" && !s.kept {
		s.Fail(key, "%s (it is %s)", problem, logging.Quote(text))
		return
	}
	v.SetString(text)
}

func (s *Setter) setDuration(v reflect.Value, key, text string) {
	var d Duration
	var err error
	hint := ""
	if strings.HasSuffix(key, ".window") {
		d, err = ParseWindow(text)
		hint = `; calendar windows are "day", "week", "month" and "year"`
	} else {
		err = d.UnmarshalText([]byte(text))
	}
	if err != nil {
		s.Fail(key, "%v, not %s%s", err, logging.Quote(text), hint)
		return
	}
	s.origins.noteNumber(key, int64(d))
	v.SetInt(int64(d))
}

func (s *Setter) setInteger(v reflect.Value, key string, n int64) {
	s.origins.noteNumber(key, n)
	if v.Kind() == reflect.Uint64 {
		if n < 0 {
			s.Fail(key, "want a number of at least 0, not %d", n)
			return
		}
		v.SetUint(uint64(n))
		return
	}
	v.SetInt(n) // int has 64 bits on every supported platform
}

// SetVariable writes an environment variable's text to the setting at path.
func (s *Setter) SetVariable(name string, path []string, text string) {
	if name != strings.ToUpper(name) {
		s.problems = append(s.problems, Problem{Source: name, Message: "unknown variable: did you mean " + strings.ToUpper(name) + "?"})
		return
	}
	if ClientVariable(name, text) || s.descend(s.root, "", name, path, text) {
		return
	}
	m := Problem{Source: name, Message: "unknown variable" + Suggest(name, VariableNames(s.root.Type())) + knownParts(s.root.Type(), path)}
	if ServiceLink.MatchString(name) {
		m.Message = "Kubernetes sets this variable for a Service whose name begins with sluice: put `enableServiceLinks: false` into the pod's specification"
	}
	s.problems = append(s.problems, m)
}

// ClientVariable reports whether a variable is for the commands that call a node, and so holds no setting. SLUICE_ADMIN is an
// address, unless it holds the whole table admin in braces.
func ClientVariable(name, text string) bool {
	return name == "SLUICE_URL" || name == "SLUICE_API_KEY" || name == "SLUICE_ADMIN" && !strings.HasPrefix(strings.TrimSpace(text), "{")
}

// descend reports whether path exists.
func (s *Setter) descend(v reflect.Value, key, name string, path []string, text string) bool {
	if len(path) == 0 {
		s.setText(v, key, name, text)
		return true
	}
	switch v.Kind() {
	case reflect.Struct:
		field, ok := FieldNamed(v, path[0])
		return ok && s.descend(field, Join(key, path[0]), name, path[1:], text)
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		if old := v.MapIndex(reflect.ValueOf(path[0])); old.IsValid() {
			element.Set(old)
		}
		if path[0] == "" || !s.descend(element, Join(key, path[0]), name, path[1:], text) {
			return false
		}
		setIndex(v, path[0], element)
		return true
	case reflect.Slice:
		i, err := strconv.Atoi(path[0])
		if err != nil || i < 0 || i > v.Len() || v.Type().Elem().Kind() != reflect.Struct {
			return false
		}
		// A copy, so that an element shared with another Config stays what it was.
		out := reflect.MakeSlice(v.Type(), max(v.Len(), i+1), max(v.Len(), i+1))
		reflect.Copy(out, v)
		if !s.descend(out.Index(i), fmt.Sprintf("%s[%d]", key, i), name, path[1:], text) {
			return false
		}
		v.Set(out)
		return true
	default:
		return false
	}
}

// setText writes an environment variable's text: texts and durations as they are, numbers and truth values as in TOML,
// lists separated by commas or as in TOML, tables and lists of tables as in TOML.
func (s *Setter) setText(v reflect.Value, key, name, text string) {
	if list, ok := v.Interface().(*[]string); ok && list != nil {
		own := *list // a copy, because the default is shared with other Configs
		v.Set(reflect.ValueOf(&own))
		v = v.Elem()
	}
	if hasNoValue(v, text) && s.SkipEmpty != nil && s.SkipEmpty(name, key, v.Type()) {
		return
	}
	if v.Type() == reflect.TypeFor[*[]string]() { // a list that was not set so far
		v.Set(reflect.ValueOf(new([]string)))
		v = v.Elem()
	}
	s.origins.Forget(key)
	s.origins.places[key] = Place{Source: name, Environment: true}
	trimmed := strings.TrimSpace(text)
	switch {
	case v.Type() == secretType:
		v.SetString(text)
	case Quoted(trimmed):
		s.Fail(key, "the quotes are a part of the value: take them out (a shell removes them, Docker's --env-file does not)")
	case v.Type() == durationType:
		s.setDuration(v, key, trimmed)
	case v.Kind() == reflect.String:
		s.setString(v, key, text)
	case v.Kind() == reflect.Bool:
		b, err := strconv.ParseBool(trimmed)
		if err != nil {
			s.Fail(key, "want true or false, not %s", logging.Quote(text))
			return
		}
		v.SetBool(b)
	case v.Kind() == reflect.Int, v.Kind() == reflect.Int64, v.Kind() == reflect.Uint64:
		n, err := strconv.ParseInt(strings.ReplaceAll(trimmed, "_", ""), 10, 64)
		if err != nil {
			s.failValue(key, "want a whole number, not %s", logging.Quote(text))
			return
		}
		s.setInteger(v, key, n)
	case v.Kind() == reflect.Float64:
		n, err := strconv.ParseFloat(trimmed, 64)
		if err != nil {
			s.Fail(key, "want a number, not %s", logging.Quote(text))
			return
		}
		v.SetFloat(n)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.String && !strings.HasPrefix(trimmed, "["):
		v.Set(reflect.ValueOf(splitAtCommas(text)))
	case v.Type() == listsType && strings.IndexAny(trimmed, "[{") != 0:
		v.Set(reflect.ValueOf(Lists{anyKey: splitAtCommas(text)}))
	default:
		var document map[string]any
		// A line break would let the text set other keys.
		err := toml.Unmarshal([]byte("value = "+strings.ReplaceAll(trimmed, "\n", " ")), &document)
		if err != nil || len(document) != 1 {
			s.failValue(key, "want a value as in TOML, as in %s", example(v))
			return
		}
		if v.Kind() == reflect.Map {
			v.Set(reflect.MakeMap(v.Type()))
		}
		s.set(v, key, document["value"])
	}
}

func splitAtCommas(text string) []string {
	list := []string{}
	for part := range strings.SplitSeq(text, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			list = append(list, part)
		}
	}
	return list
}

// hasNoValue reports whether a variable's text has no value for v. Of a list "${A},${B}", only the comma may be left.
func hasNoValue(v reflect.Value, text string) bool {
	if v.Kind() == reflect.Slice {
		text = strings.ReplaceAll(text, ",", "")
	}
	return strings.TrimSpace(text) == ""
}

func setIndex(v reflect.Value, name string, element reflect.Value) {
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	v.SetMapIndex(reflect.ValueOf(name), element)
}

// UnknownKey returns the message for a key that is not among the known ones of its table.
func UnknownKey(name string, known []string) string { return unknownKey(Suggest(name, known), known) }

func unknownKey(hint string, known []string) string {
	return "unknown key" + hint + " (known keys: " + strings.Join(slices.Sorted(slices.Values(known)), ", ") + ")"
}

// knownParts lists the names that a variable can have in place of the first unknown part of its path. It returns "" if no table lacks
// a part. A list's index may be wrong then.
func knownParts(t reflect.Type, path []string) string {
	prefix := EnvironmentPrefix
	for _, part := range path {
		switch t.Kind() {
		case reflect.Struct:
			field, ok := FieldNamed(reflect.New(t).Elem(), part)
			if !ok {
				return " (known after " + prefix + ": " + strings.ToUpper(strings.Join(slices.Sorted(slices.Values(FieldNames(t))), ", ")) + ")"
			}
			t = field.Type()
		case reflect.Map, reflect.Slice:
			t = t.Elem()
		default:
			return ""
		}
		prefix += strings.ToUpper(part) + "__"
	}
	return ""
}

// Adviser is a table that knows keys that people expect in it, and where those settings are.
type Adviser interface {
	// Advice returns what to write in place of an unknown key, or "".
	Advice(key string) string
}

func advice(table reflect.Value, key string) string {
	if a, ok := table.Addr().Interface().(Adviser); ok && a.Advice(key) != "" {
		return ": " + a.Advice(key)
	}
	return ""
}

// belongs returns a hint if key is a setting of an enclosing table, otherwise "". The problem is common, because TOML assigns
// each line to the last table header above it.
func belongs(root reflect.Type, table, key string) string {
	t, around := root, "" // the table that is looked at
	for _, part := range append(splitKey(table), "") {
		if t.Kind() == reflect.Struct {
			field, ok := FieldNamed(reflect.New(t).Elem(), key)
			if ok && part != "" && field.Kind() != reflect.Struct && field.Kind() != reflect.Map {
				if around == "" {
					return ": it belongs above the first table"
				}
				return fmt.Sprintf(": it belongs to %s, above %s", around, Join(around, part))
			}
			if field, ok = FieldNamed(reflect.New(t).Elem(), part); !ok {
				return ""
			}
			t = field.Type()
			around = Join(around, part)
			continue
		}
		t = t.Elem()
	}
	return ""
}

func example(v reflect.Value) string {
	if v.Type() == listsType || v.Type() == reflect.TypeFor[*Tables]() {
		return `{ name = ["a", "b"] }`
	}
	if v.Kind() == reflect.Slice {
		if v.Type().Elem().Kind() == reflect.Struct {
			return `[{ name = "a" }]`
		}
		return `["a", "b"]`
	}
	return `{ name = { limit = 10 } }`
}

// fieldIndexes has a map[string][]int for each type of struct: the indexes of its fields by their names in TOML. Reading the tags for
// each value would take most of the time of a large file.
var fieldIndexes sync.Map

// FieldNamed finds the field of a struct by its name in TOML. It also searches embedded structs.
func FieldNamed(v reflect.Value, name string) (reflect.Value, bool) {
	indexes, known := fieldIndexes.Load(v.Type())
	if !known {
		byName := map[string][]int{}
		for _, field := range reflect.VisibleFields(v.Type()) {
			if tag, ok := field.Tag.Lookup("toml"); ok && byName[tag] == nil {
				byName[tag] = field.Index
			}
		}
		indexes, _ = fieldIndexes.LoadOrStore(v.Type(), byName)
	}
	if index, ok := indexes.(map[string][]int)[name]; ok {
		return v.FieldByIndex(index), true
	}
	return reflect.Value{}, false
}

// FieldNames returns the names that a struct's fields have in TOML.
func FieldNames(t reflect.Type) []string {
	var names []string
	for i := range t.NumField() {
		if t.Field(i).Anonymous {
			names = append(names, FieldNames(t.Field(i).Type)...)
		}
		if tag, ok := t.Field(i).Tag.Lookup("toml"); ok {
			names = append(names, tag)
		}
	}
	return names
}

// VariableNames returns the environment variable of every setting, except for the entries of lists and maps.
func VariableNames(root reflect.Type) []string {
	var names []string
	var walk func(t reflect.Type, key string)
	walk = func(t reflect.Type, key string) {
		for i := range t.NumField() {
			tag, ok := t.Field(i).Tag.Lookup("toml")
			if !ok {
				continue
			}
			if t.Field(i).Type.Kind() == reflect.Struct {
				walk(t.Field(i).Type, Join(key, tag))
				continue
			}
			names = append(names, EnvironmentName(Join(key, tag)))
		}
	}
	walk(root, "")
	return names
}

// Suggest returns ": did you mean …?" if a known name is similar to name, otherwise "".
func Suggest(name string, known []string) string {
	best, distance := "", len(name)/3+2
	for _, k := range known {
		if d := EditDistance(name, k); d < distance {
			best, distance = k, d
		}
	}
	if best == "" {
		return ""
	}
	return ": did you mean " + best + "?"
}

// maxSuggested bounds the work for a name that is longer than any there is.
const maxSuggested = 100

// EditDistance counts the bytes to insert, delete or replace (Levenshtein).
func EditDistance(a, b string) int {
	if len(a) > maxSuggested || len(b) > maxSuggested {
		return math.MaxInt
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(diagonal+cost, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// describe names a TOML value for a message.
func describe(value any) string {
	switch v := value.(type) {
	case string:
		return logging.Quote(v)
	case int64, float64, bool:
		return fmt.Sprint(v)
	case []any:
		return "a list"
	case map[string]any:
		return "a table"
	default:
		return "a date or time"
	}
}
