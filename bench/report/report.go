// Package report has the parts that all reports share: the origin of the figures ([Provenance]), number formats, the HTML
// [Page] with its charts, and the [File] that a report is saved to.
//
// A page is one file that loads nothing else. A report that cannot be written does not damage the previous one, if the file's
// directory is writable.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
)

// Kinds of reports, and the version of their JSON.
const (
	KindLoad     = "load"
	KindAccuracy = "accuracy"
	KindPeers    = "peers"
	KindCapacity = "capacity"
	SchemaReport = 1
)

// NothingMeasured is the answer of a report without figures.
const NothingMeasured = "The run ended before anything was measured."

// Sentence turns the text of an error into a sentence.
func Sentence(text string) string { return strings.ToUpper(text[:1]) + text[1:] + "." }

// WriteJSON writes a report as indented JSON.
func WriteJSON(w io.Writer, report any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(report); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}
