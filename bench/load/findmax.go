package load

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"sluice/bench/report"
	"sluice/bench/stats"
)

// search looks for the highest rate that holds: it goes up until one fails, or down until one holds, and then halves what is
// between. One bad second must not decide it, nor one good one: a rate has failed when it failed twice in a row, and the
// highest that held has to hold twice.
type search struct {
	low, high float64 // the highest that held and the lowest that failed; 0: none
	next      float64
	step      float64 // next over the last rate, while nothing failed yet or nothing held
	trials    int
	failures  int             // of next, in a row
	held      map[float64]int // how often
	tolerance float64         // high over low at which it ends
	enough    int             // times that the highest has to hold
	done      bool            // else it ended with its trials
}

// Bounds of a search.
const (
	searchGrowth    = 1.5
	searchDown      = 8.0  // the largest step down, while nothing holds
	searchNear      = 1.08 // the first step from a result that is known already
	searchTolerance = 1.04
	searchRepeated  = 1.08 // tolerance if the next search begins with the result, and so tries it again
	searchTrials    = 40
	searchLowest    = 1.0
)

func newSearch(from, step float64) *search {
	return &search{next: stats.RoundToThreeDigits(min(max(from, searchLowest), MaxRate)), step: step, held: make(map[float64]int), tolerance: searchTolerance, enough: 2}
}

// note takes the result of trying s.next and reports whether there is more to try.
func (s *search) note(held bool) (more bool) {
	s.trials++
	if !held {
		if s.failures++; s.failures < 2 {
			return s.trials < searchTrials
		}
		s.high, s.low = s.next, 0
		for rate := range s.held {
			if rate < s.high {
				s.low = max(s.low, rate)
			}
		}
	} else {
		s.held[s.next]++
		s.low = s.next
	}
	s.failures = 0
	switch {
	case s.high == 0 && s.low >= MaxRate, s.low == 0 && s.high <= searchLowest:
		s.done = true
		return false
	case s.high == 0:
		s.next = min(s.low*s.step, MaxRate)
		s.step = min(s.step*s.step, searchGrowth)
	case s.low == 0:
		s.next = max(s.high/s.step, searchLowest)
		s.step = min(s.step*s.step, searchDown)
	default:
		s.next = math.Sqrt(s.low * s.high)
	}
	s.next = stats.RoundToThreeDigits(s.next)
	if s.low > 0 && s.high > 0 && (s.high/s.low <= s.tolerance || s.next <= s.low || s.next >= s.high) {
		s.next, s.done = s.low, s.held[s.low] >= s.enough
	}
	return !s.done && s.trials < searchTrials
}

// A rate holds when its p99 does and hardly anything fails.
const (
	maxFailedShare = 0.001
	minKeptShare   = 0.99 // of the requests that were due
)

// fails says why a step does not hold the bound, "" if it does.
func fails(s *Step, boundMicros float64) string {
	due := float64(s.Requests + s.Unsent)
	switch {
	case s.Requests == 0:
		return "no request got a response"
	case float64(s.Failed) > maxFailedShare*float64(s.Requests):
		return fmt.Sprintf("%s of %s requests failed", report.Count(s.Failed), report.Count(s.Requests))
	case float64(s.Unsent) > (1-minKeptShare)*due:
		return fmt.Sprintf("%s of %s requests were never sent", report.Count(s.Unsent), report.Count(int64(due)))
	case s.typical().P99Micros > boundMicros:
		return "p99 " + report.Millis(s.typical().P99Micros)
	}
	return ""
}

// MaxRateOf is the highest rate that was found.
type MaxRateOf struct {
	BoundMicros float64 `json:"p99_bound_us"`
	// Rate is the highest rate that held, or 0. With several searches it is their geometric mean.
	Rate float64 `json:"rate"`
	// Low and High are the 95 % confidence interval of several searches, and otherwise the rate that was answered and FailedRate.
	Low        float64 `json:"low"`
	High       float64 `json:"high"`
	FailedRate float64 `json:"failed_rate"`   // the lowest that did not hold, in the last search; 0: none
	Trials     int     `json:"trials"`        // they are the report's steps
	Why        string  `json:"why,omitempty"` // why FailedRate failed
	// Client says what kept this program from trying higher rates. If it is set, the target handles at least Rate.
	Client   string   `json:"client,omitempty"`
	Searches []Search `json:"searches"`
}

// Search is one search for the highest rate.
type Search struct {
	Rate       float64 `json:"rate"`        // the highest rate that held, or 0
	FailedRate float64 `json:"failed_rate"` // the lowest rate that failed, or 0
	Why        string  `json:"why,omitempty"`
	Client     string  `json:"client,omitempty"`
	Cut        bool    `json:"cut,omitempty"` // it ended before its result was sure
	// Interrupted says that it was ended from outside, or by a limit's refusals.
	Interrupted bool `json:"interrupted,omitempty"`
	// Best is the index of the report's last step at Rate, or -1.
	Best int `json:"best_step"`
	// Answered is the answers per second of that step, up to its last answer. It is below Rate if a queue grew meanwhile.
	Answered float64 `json:"answered,omitempty"`
}

// rampTime is how long a closed loop runs to find out whether more connections are needed.
const rampTime = time.Second

// ramp finds the rate to begin with: that of a closed loop with as many connections as make the target slower than when it
// is idle.
func (l *Load) ramp(ctx context.Context, g *generator, out *Report) (float64, error) {
	for {
		l.Progress(Progress{Doing: fmt.Sprintf("closed loop of %s connections", report.Count(int64(len(g.workers))))})
		c := newCollector(g)
		run, err := g.run(ctx, 0, min(rampTime, l.Duration), c)
		if err != nil {
			return 0, err
		}
		closed := c.step(g, 0, 1, run)
		if closed.Admitted+closed.Refused == 0 || l.unwantedRefusals(closed) != "" {
			out.Steps = append(out.Steps, *closed)
			return 0, nil // the report says why
		}
		if closed.slower || !g.grow() {
			out.Notes = append(out.Notes, fmt.Sprintf("a closed loop of %s connections reached %s/s", report.Count(int64(closed.Client.Connections)), report.Rate(closed.Throughput)))
			return closed.Throughput, nil
		}
	}
}

// findMax searches, beginning with the rate that was given, or with half of what a closed loop reaches. Further rounds begin
// with the last result.
func (l *Load) findMax(ctx context.Context, g *generator, out *Report) error {
	var from, closed float64
	if len(l.Rates) > 0 {
		from = l.Rates[0]
	} else {
		var err error
		if closed, err = l.ramp(ctx, g, out); err != nil || closed == 0 {
			return err
		}
		from = closed / 2
	}
	m := &MaxRateOf{BoundMicros: float64(l.MaxP99.Microseconds())}
	out.Max = m
	step := searchGrowth
	for round := range l.Rounds {
		s := newSearch(from, step)
		if l.Rounds > 1 {
			s.tolerance, s.enough = searchRepeated, 1
		}
		found, err := l.searchOnce(ctx, g, out, s, round+1)
		m.Searches, m.Trials = append(m.Searches, found), len(out.Steps)
		SumSearches(m)
		if found.Interrupted {
			return err
		}
		if found.Rate > 0 {
			from, step = found.Rate, searchNear
		}
	}
	if closed > searchGrowth*m.Rate && m.Rate > 0 {
		out.Notes = append(out.Notes, fmt.Sprintf("%s/s is far below the closed loop: responses arrived, but not within the latency goal", report.Rate(m.Rate)))
	}
	return nil
}

// leastSent is the share of a rate that this program has to send for a trial to count. What it does not send because it has
// no core at times is left out of the result.
const leastSent = 0.5

// maxSpoiled is how often a search tries a rate again because of this program's own trouble.
const maxSpoiled = 3

func (l *Load) searchOnce(ctx context.Context, g *generator, out *Report, s *search, round int) (found Search, err error) {
	found.Best, found.Cut = -1, true
	sent := make(map[float64]float64) // by the rate that was asked for
	spoiled := 0
	for more := true; more; {
		rate := s.next
		l.Progress(Progress{Doing: fmt.Sprintf("step %d of at most %d", s.trials+1, searchTrials)})
		step, err := g.step(ctx, rate, round)
		if err != nil {
			found.Interrupted = true
			return found, err
		}
		out.Steps = append(out.Steps, *step)
		if l.unwantedRefusals(step) != "" {
			found.Interrupted = true
			return found, nil // the report says why
		}
		why, client := fails(step, float64(l.MaxP99.Microseconds())), ""
		if step.Sent < leastSent*rate && why == "" {
			why = fmt.Sprintf("this program sent %s/s", report.Rate(step.Sent))
			client = fmt.Sprintf("it sent %s/s and not %s/s, and was stalled for %.1f of %.1f s", report.Rate(step.Sent), report.Rate(rate), step.Client.StoodStillMillis/1e3, step.Seconds)
		}
		if why != "" {
			switch {
			case client != "":
			case step.crowded() && g.grow():
				l.Progress(Progress{Doing: fmt.Sprintf("all connections were busy: %s from here on", report.Count(int64(len(g.workers))))})
				continue
			case step.crowded():
				client = fmt.Sprintf("all %s connections were busy, responses took no longer than before, and it %s", report.Count(int64(step.Client.Connections)), g.most())
			case step.HeldBack != "" && !(step.exhausted() && SharesMachine(l.Targets)):
				client = step.HeldBack
			case step.Client.StoodStillMillis/1e3 > (1-leastSent)*step.Seconds:
				client = fmt.Sprintf("it was stalled for %.1f of %.1f s", step.Client.StoodStillMillis/1e3, step.Seconds)
			}
			if client != "" && spoiled < maxSpoiled {
				spoiled++
				continue
			}
		} else {
			sent[rate] = min(rate, step.Sent)
		}
		more = s.note(why == "")
		if why != "" && rate == s.high {
			found.Why, found.Client = why, client
		}
		found.FailedRate, found.Cut = s.high, !s.done
		// A pause of this program lowers what was sent.
		found.Rate = sent[s.low]
		for i := range out.Steps {
			if s.low > 0 && out.Steps[i].Rate == s.low && fails(&out.Steps[i], float64(l.MaxP99.Microseconds())) == "" {
				found.Best, found.Answered = i, out.Steps[i].Throughput
			}
		}
	}
	return found, nil
}

// SumSearches computes the rate, its interval and the reasons from m.Searches, which must not be empty.
func SumSearches(m *MaxRateOf) {
	last := &m.Searches[len(m.Searches)-1]
	m.FailedRate, m.Why, m.Client = last.FailedRate, last.Why, ""
	var rates, below, above []float64
	for _, s := range m.Searches {
		m.Client = cmp.Or(m.Client, s.Client)
		if s.Rate > 0 {
			rates, above = append(rates, s.Rate), append(above, max(s.FailedRate, s.Rate))
			// A short trial holds a rate that the target cannot keep up, as long as the queue stays within the bound.
			below = append(below, min(s.Rate, cmp.Or(s.Answered, s.Rate)))
		}
	}
	switch len(rates) {
	case 0:
		m.Rate, m.Low, m.High = 0, 0, last.FailedRate
	case 1:
		m.Rate, m.Low, m.High = rates[0], below[0], above[0]
	default:
		// A search knows its result as well as the rates that it tried lie apart.
		m.Rate, _, _ = stats.GeometricMean(rates)
		_, m.Low, _ = stats.GeometricMean(below)
		_, _, m.High = stats.GeometricMean(above)
	}
}

func (m *MaxRateOf) writeText(w io.Writer) {
	bound := report.Millis(m.BoundMicros)
	failed := ""
	if m.FailedRate > 0 {
		failed = fmt.Sprintf("; at %s/s: %s", report.Rate(m.FailedRate), m.Why)
	}
	switch {
	case len(m.Searches) == 0:
		return
	case m.Rate == 0 && m.Client != "":
		fmt.Fprintf(w, "not known: this program was the limit: %s\n", m.Client)
	case m.Rate == 0:
		fmt.Fprintf(w, "no rate kept its p99 under %s%s\n", bound, failed)
	case m.Searches[len(m.Searches)-1].Interrupted:
		fmt.Fprintf(w, "highest rate with a p99 under %s, as far as the search came: %s/s%s\n", bound, report.Rate(m.Rate), failed)
	case m.Client != "":
		fmt.Fprintf(w, "highest rate with a p99 under %s: at least %s/s: this program was the limit: %s\n", bound, report.Rate(m.Rate), m.Client)
	case m.FailedRate == 0:
		fmt.Fprintf(w, "highest rate tried with a p99 under %s: %s/s; none failed\n", bound, report.Rate(m.Rate))
	case len(m.Searches) > 1:
		fmt.Fprintf(w, "highest rate with a p99 under %s: %s/s (%s to %s, 95 %% interval of %d searches)%s\n", bound, report.Rate(m.Rate), report.Rate(m.Low), report.Rate(m.High),
			len(m.Searches), failed)
	default:
		fmt.Fprintf(w, "highest rate with a p99 under %s: %s/s%s\n", bound, report.Rate(m.Rate), failed)
	}
	for i, s := range m.Searches {
		if s.Cut && !s.Interrupted {
			fmt.Fprintf(w, "search %d ended before its result was sure: the highest rate is between %s/s and %s/s\n", i+1, report.Rate(s.Rate), report.Rate(s.FailedRate))
		}
	}
}
