package edge

// Gathered reports whether a batch has the calls of several callers, which one of Sluice's clients has gathered. A check that is invalid is
// then left undecided, and so is one that would wait, unless mayWait is true. The client sends those again.
func (c *Call) Gathered() (gathered, mayWait bool) {
	switch string(c.HTTP.Request.Header.Peek("Sluice-Gathered")) {
	case "now":
		return true, false
	case "wait":
		return true, true
	}
	return false, true
}
