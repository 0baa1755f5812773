package route

import (
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/web"
)

// plainPathWanted begins every message about a route's path.
const plainPathWanted = `want a plain path as in "/api/v1/triggers"`

// RoutePathProblem returns what is wrong with a route's path, and how to correct it. It returns "" for a valid path. NewMatcher
// accepts every such path.
func RoutePathProblem(path string) string {
	if path != "/" && strings.HasSuffix(path, "/") && prefixProblem(path) == "" {
		return plainPathWanted + ", without a slash at its end"
	}
	return prefixProblem(path)
}

// prefixProblem is RoutePathProblem for a path that may have a slash at its end, which means nothing to the matcher.
func prefixProblem(path string) string {
	const example = plainPathWanted
	switch {
	case path == "":
		return example
	case !utf8.ValidString(path):
		return example + ": the text is not UTF-8"
	case path[0] != '/':
		if strings.Contains(path, "://") {
			return example + ": the host has a separate setting"
		}
		return example + ", with a slash at its beginning"
	}
	for i, r := range path {
		switch end := i+utf8.RuneLen(r) == len(path); {
		case r == utf8.RuneError:
			return fmt.Sprintf("%s: U+FFFD replaces a character that was lost", example)
		case unicode.IsLetter(r) && r >= utf8.RuneSelf, unicode.IsNumber(r) && r >= utf8.RuneSelf, unicode.IsMark(r):
			return fmt.Sprintf("%s: write %q as %s", example, r, url.PathEscape(path[i:i+utf8.RuneLen(r)]))
		case unicode.IsSpace(r) && end:
			return fmt.Sprintf("%s: there is a space (U+%04X) at its end", example, r)
		case r <= ' ' || r >= 0x7f:
			return fmt.Sprintf("%s: U+%04X is in it; remove it, or write it as %s", example, r, url.PathEscape(path[i:i+utf8.RuneLen(r)]))
		case strings.ContainsRune("?#", r):
			return fmt.Sprintf("%s: a route's path ends before a %q", example, r)
		case strings.ContainsRune(`*;\`, r):
			return fmt.Sprintf("%s: %q cannot be in it; a route covers all that is below its path", example, r)
		}
	}
	if problem := escapeProblem(path); problem != "" {
		return example + ": " + problem
	}
	if !web.CanonicalPath([]byte(path)) {
		return example + `: it has an empty segment, "." or ".."`
	}
	return ""
}

// escapeProblem returns what is wrong with the escapes in a path of ASCII.
func escapeProblem(path string) string {
	for i := 0; i < len(path); i++ {
		if path[i] != '%' {
			continue
		}
		if i+2 >= len(path) || !web.IsHex(path[i+1]) || !web.IsHex(path[i+2]) {
			return "a percent sign begins an escape of two hexadecimal digits, as in %20"
		}
		text := path[i : i+3]
		high, _ := web.Unhex(path[i+1])
		low, _ := web.Unhex(path[i+2])
		switch ch := high<<4 | low; {
		case web.Unreserved(ch):
			return fmt.Sprintf("write %s as %q", text, ch)
		case ch < ' ' || ch == 0x7f || ch == '/' || ch == '\\' || ch == '%' || ch == ';':
			return text + " cannot be in it: applications read it in several ways"
		case ch >= utf8.RuneSelf:
			n, ok := web.EscapedRune([]byte(path[i:]))
			if !ok {
				return text + " is not UTF-8, in which é is %C3%A9"
			}
			i += 3 * (n - 1)
		}
		i += 2
	}
	return ""
}

// TemplateProblem returns a message if path looks like a template or a regular expression, otherwise "". Such a path may pass
// RoutePathProblem, but it is taken literally. Segments "{name}" are accepted; see [Route.Template].
func TemplateProblem(path string) string {
	covers := strings.TrimSuffix(strings.TrimPrefix(path, "^"), "$")
	template := covers != path
	from := 0
	for segment := range strings.SplitSeq(covers, "/") {
		if templateText(escapedBraces.Replace(segment)) && !parameterSegment.MatchString(segment) {
			template, covers = true, strings.TrimSuffix(covers[:from], "/")
			break
		}
		from += len(segment) + 1
	}
	if !template {
		return ""
	}
	covers, _, _ = strings.Cut(covers, "(") // the closing parenthesis was cut off
	if covers = strings.TrimSuffix(covers, "/"); !strings.HasPrefix(covers, "/") {
		covers = "/"
	}
	return fmt.Sprintf("%s: the only template is a whole segment such as {id}; a route covers all that is below its path, "+
		"so use that or write %q",
		plainPathWanted, covers)
}

// escapedBraces restores braces that a browser has escaped.
var escapedBraces = strings.NewReplacer("%7B", "{", "%7b", "{", "%7D", "}", "%7d", "}")

// templateText reports whether a segment has what stands for other text elsewhere: {id}, <id>, [0-9]+, :id or .*. A colon after a
// letter or digit is a verb ("/orders:cancel"), and a dollar sign at the beginning OData's ("/$metadata").
func templateText(segment string) bool {
	if strings.ContainsAny(segment, `{}<>[]^|*\`) || strings.Contains(segment, ".+") || strings.Contains(segment, "(?") {
		return true
	}
	for i := range len(segment) - 1 {
		if segment[i] == ':' && (i == 0 || !web.IsBase62(segment[i-1])) && (web.IsBase62(segment[i+1]) || segment[i+1] == '_') {
			return true
		}
	}
	return false
}

// decodedPath is a good path of a route without its escapes and without a slash at its end, "" for "/".
func decodedPath(path string) string {
	plain, _ := url.PathUnescape(path) // which prefixProblem has checked
	return strings.TrimSuffix(plain, "/")
}
