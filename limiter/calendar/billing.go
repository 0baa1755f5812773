package calendar

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Billing is a customer's own anchor day and time zone, with a Cycle for each policy that existed when they last changed. It is ""
// if the customer never had either. It is one text, so that caches can hold it without pointers. Its format is on disk:
//
//	anchor zone;policy window cycle;policy window cycle…
//
// Numbers are in base 36, and a cycle is its six fields in their order. No method allocates, except With.
type Billing string

// NewBilling returns a Billing without cycles. An anchorDay of 0 and a timeZone of "" stand for the policy's.
func NewBilling(anchorDay int64, timeZone string) (Billing, *Error) {
	if _, err := New("month", timeZone, anchorDay); err != nil {
		return "", err
	}
	return Billing(strconv.FormatInt(anchorDay, 36) + " " + timeZone), nil
}

// With returns b with the cycle for the policy with this name and window.
func (b Billing) With(policy string, w Window, c Cycle) Billing {
	text := fmt.Appendf(nil, "%s;%s", b, policy)
	for _, n := range [...]int64{int64(w), int64(c.Window), c.Version, c.Number, c.From, c.Until, c.Due} {
		text = strconv.AppendInt(append(text, ' '), n, 36)
	}
	return Billing(text)
}

// nextNumber removes the first number from a text, and returns it.
func nextNumber(text *string) (n int64) {
	var word string
	if word, *text, _ = strings.Cut(*text, " "); word != "" {
		n, _ = strconv.ParseInt(word, 36, 64)
	}
	return n
}

// AnchorDay returns the customer's anchor day, or 0. It applies to months, and to weeks if it is at most 7.
func (b Billing) AnchorDay() int64 { return nextNumber((*string)(&b)) }

// TimeZone returns the customer's time zone, or "".
func (b Billing) TimeZone() string {
	head, _, _ := strings.Cut(string(b), ";")
	_, zone, _ := strings.Cut(head, " ")
	return zone
}

// Window returns a policy's window with the customer's anchor day and time zone.
func (b Billing) Window(policy Window) Window {
	anchor := b.AnchorDay()
	if last := lastAnchors[policy.period()]; anchor == 0 || anchor > last || last == 1 {
		anchor = policy.AnchorDay()
	}
	w, _ := New(policy.Period(), cmp.Or(b.TimeZone(), policy.TimeZone()), anchor)
	return cmp.Or(w, policy)
}

// Stored returns the cycle that With has added for a policy, or the zero Cycle. It does not read the table of time zones.
func (b Billing) Stored(policy string, w Window) Cycle {
	for _, rest, _ := strings.Cut(string(b), ";"); rest != ""; {
		var item string
		item, rest, _ = strings.Cut(rest, ";")
		if name, t, _ := strings.Cut(item, " "); name == policy && nextNumber(&t) == int64(w) {
			return Cycle{Window(nextNumber(&t)), nextNumber(&t), nextNumber(&t), nextNumber(&t), nextNumber(&t), nextNumber(&t)}
		}
	}
	return Cycle{}
}

// Cycle returns the customer's periods under the policy with this name and window.
func (b Billing) Cycle(policy string, w Window) Cycle {
	if b == "" {
		return Cycle{Window: w}
	}
	if c := b.Stored(policy, w); c.Window.Valid() {
		return c
	}
	return Cycle{Window: b.Window(w), Version: 1}
}
