package route

import (
	"bytes"
	"math"
)

// EndsInCompletions reports whether an application may read a path so that its last segment is "completions". OpenAI's streams at such
// paths state their usage only on request.
func EndsInCompletions(path []byte) (ends bool) {
	r := readers.Get().(*reader)
	defer readers.Put(r)
	r.depth = math.MaxInt // the end of a long path must not be left out
	_, vague := r.each(path, func() {
		reading := bytes.TrimRight(r.folded, "/")
		last := reading[bytes.LastIndexByte(reading, '/')+1:]
		name, _, _ := bytes.Cut(last, []byte(".")) // as in "completions.json"
		ends = ends || string(name) == "completions"
	})
	return ends || vague
}
