package operator

import (
	"slices"
	"strings"

	"sluice/authapi/web"
)

// maxSearched bounds the records that one call reads. Names have no index for their parts, so a search goes through the list.
const maxSearched = 10_000

// search returns up to limit entities after the key `after` that have text in one of their texts, in any case. "" matches all
// entities that have texts.
// next is the key after which to go on, or "" at the end of the list. A page may be empty and still have a next.
func search[E any](text, after string, limit int, read func(after string, limit int) ([]E, error), key func(*E) string, texts func(*E) []string) (found []E, next string, err error) {
	text = strings.ToLower(web.Trimmed(text))
	matches := func(s string) bool { return strings.Contains(strings.ToLower(s), text) }
	step := limit + 1
	if text != "" {
		step = web.PageMax
	}
	for looked := 0; looked < maxSearched; looked += step {
		list, err := read(after, step)
		if err != nil {
			return nil, "", err
		}
		for i := range list {
			if slices.ContainsFunc(texts(&list[i]), matches) {
				if len(found) == limit {
					return found, after, nil
				}
				found = append(found, list[i])
			}
			after = key(&list[i])
		}
		if len(list) < step {
			return found, "", nil
		}
	}
	return found, after, nil
}
