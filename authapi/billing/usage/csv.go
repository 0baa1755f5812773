package usage

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

var (
	// formula finds the places where a spreadsheet could see a cell that begins like a formula. Some spreadsheets split at
	// semicolons or tabs, and then ignore the quotes around the whole field. An apostrophe counts too, so that programs can undo
	// the guard.
	formula = regexp.MustCompile(`(^|[;\t\r\n])([\pZ"]*[=+\-@'＝＋－＠])|^([\t\r\n])`)
	// numeric matches texts that a spreadsheet may read as a number, a date or a time.
	numeric = regexp.MustCompile(`^[ .,($€£]*\d[\d .,:/%)$€£-]*([eE][+-]?\d+)? *$`)
	// reordering matches the characters that end a line or turn the following cells around, although they are invisible.
	reordering = regexp.MustCompile(`[\x{061c}\x{200e}\x{200f}\x{2028}-\x{202e}\x{2066}-\x{2069}]`)
	// shortInteger matches the numbers that a spreadsheet shows as they are.
	shortInteger = regexp.MustCompile(`^(0|[1-9]\d{0,10})$`)
)

// CSVField returns a user's text as a field that spreadsheets keep as text. Package csv would not quote a semicolon.
func CSVField(text string) string {
	text = reordering.ReplaceAllStringFunc(text, func(r string) string { return strings.Trim(strconv.QuoteToASCII(r), `"`) })
	if numeric.MatchString(text) && !shortInteger.MatchString(text) {
		text = "'" + text
	} else if strings.ContainsAny(text, "=+-@'＝＋－＠\t\r\n") {
		text = formula.ReplaceAllString(text, "${1}'${2}${3}")
	}
	if strings.ContainsAny(text, ",;\"\t\r\n") || strings.HasPrefix(text, " ") {
		return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	return text
}

// appendCSV appends the row as a line.
func (r Row) appendCSV(line []byte) []byte {
	for i, text := range r.texts() {
		switch field := Fields(1 << i); {
		case r.by&field == 0:
		case field&byTime != 0:
			line = append(append(line, text...), ',')
		default:
			line = append(append(line, CSVField(text)...), ',')
		}
	}
	return fmt.Appendf(line, "%d,%d,%d,%d,%d,%d\n", r.Admitted, r.Refused, r.Failed, r.Units, r.Unstated, r.UnstatedUnits)
}

// csvHeader returns the first line. Each column has the name that the query has used for it. New columns go to the end, because
// spreadsheets refer to columns by position.
func (q *query) csvHeader() string {
	var line strings.Builder
	for i, name := range fieldNames {
		if q.asIDs&(1<<i) != 0 {
			name += idSuffix
		}
		if q.by&(1<<i) != 0 {
			line.WriteString(name + ",")
		}
	}
	return line.String() + "admitted,refused,failed,units,unstated,unstated_units\n"
}
