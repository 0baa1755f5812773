package sim

import (
	"fmt"
	"slices"
	"strings"
)

// Kind returns the kind of a failure, which is the text before its first colon. Shrink uses it to keep the same kind of failure.
func Kind(failure string) string {
	k, _, _ := strings.Cut(failure, ":")
	return k
}

// Shrink returns a smaller schedule that fails in the same way as p, and that schedule's failure. The parameter tries limits the
// number of schedules that it runs.
//
// Shrink first removes ever shorter sequences of steps (delta debugging, Zeller and Hildebrandt 2002). It then makes the
// remaining steps smaller, and simplifies the options. It repeats these stages until none of them makes progress.
func Shrink(p *schedule, failure string, tries int) (*schedule, string) {
	want := Kind(failure)
	best := *p
	try := func(q schedule) bool {
		if tries--; tries < 0 {
			return false
		}
		s := q.Run(false)
		if s.Failure == "" || Kind(s.Failure) != want {
			return false
		}
		best, failure = q, s.Failure
		return true
	}
	for again := true; again && tries > 0; {
		again = false
		for size := len(best.Steps) / 2; size >= 1; size /= 2 {
			for at := 0; at < len(best.Steps) && tries > 0; {
				q := best
				q.Steps = slices.Delete(slices.Clone(best.Steps), at, min(at+size, len(best.Steps)))
				if try(q) {
					again = true
				} else {
					at += size
				}
			}
		}
		for i := 0; i < len(best.Steps); i++ {
			for _, less := range fewer(best.Steps[i]) {
				q := best
				q.Steps = slices.Clone(best.Steps)
				q.Steps[i] = less
				if try(q) {
					again = true
				}
			}
		}
		for _, simpler := range simplerOptions(best.Opt) {
			q := best
			if q.Opt = simpler; try(q) {
				again = true
			}
		}
	}
	return &best, failure
}

// fewer returns smaller variants of a step, such as one with fewer requests or a shorter time.
func fewer(st Step) (out []Step) {
	if st.Op == opTake && st.a > 1 {
		for _, a := range []int64{1, st.a / 2, st.a - 1} {
			less := st
			less.a = a
			out = append(out, less)
		}
	}
	if st.b != 0 && st.Op != opLimit {
		less := st
		less.b = 0
		out = append(out, less)
	}
	if (st.Op == opAdvance || st.Op == opClock) && (st.a > 1 || st.a < -1) {
		less := st
		less.a = st.a / 2
		out = append(out, less)
	}
	return out
}

// simplerOptions returns variants of o that each have one kind of fault less, or one node less.
func simplerOptions(o SimOptions) (out []SimOptions) {
	add := func(change func(*SimOptions)) {
		c := o
		c.Buckets = slices.Clone(o.Buckets)
		change(&c)
		out = append(out, c)
	}
	if o.loss > 0 {
		add(func(c *SimOptions) { c.loss = 0 })
	}
	if o.repeat > 0 {
		add(func(c *SimOptions) { c.repeat = 0 })
	}
	if o.Delay > 1 {
		add(func(c *SimOptions) { c.Delay = 1 })
	}
	if o.Skew > 0 {
		add(func(c *SimOptions) { c.Skew = 0 })
	}
	if o.Nodes > 1 {
		add(func(c *SimOptions) { c.Nodes-- })
	}
	return out
}

// Report returns the failure together with the schedule's options and a full trace, so that a developer can reproduce it.
func (p *schedule) Report(failure string) string {
	var out strings.Builder
	fmt.Fprintf(&out, "%s\nschedule of %d steps with %+v:\n", failure, len(p.Steps), p.Opt)
	for _, line := range p.Run(true).Trace {
		fmt.Fprintln(&out, line)
	}
	return out.String()
}
