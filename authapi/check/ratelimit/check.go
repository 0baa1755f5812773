package ratelimit

import (
	"cmp"
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
)

const (
	scopeCheck = "limits:check"
	// maxChecks bounds a batch.
	maxChecks = 100
	// maxCheckKey bounds a check's key, in bytes.
	maxCheckKey = 256
)

// checkBuffers is the reusable memory for deciding a batch.
type checkBuffers struct {
	reader  checkReader
	body    []byte
	out     []byte
	subject []byte
	outer   check
	checks  [maxChecks]check
	slots   [maxChecks]checkSlot
	kinds   [maxChecks]kind
	figures [maxChecks * figuresPerCheck * 8]byte
	// gathered and mayWait are as from [edge.Call.Gathered].
	gathered, mayWait bool
	// The n checks that spend, in order. places holds their indexes in checks.
	n        int
	places   [maxChecks]int
	charges  [maxChecks]limiter.Charge
	verdicts [maxChecks]limiter.Verdict
}

// checkSlot is a check whose limit is known, and what became of it.
type checkSlot struct {
	policy  *policy.Limit
	charge  limiter.Charge // of cost, but at least of 1
	rule    limiter.Rule
	cost    int64 // 0: only looked at
	after   bool  // the cost has been incurred, and is not 0
	verdict limiter.Verdict
	again   int64 // sendToWait or sendAlone if a gathered check is left undecided, and otherwise 0
}

// maxKeptBuffer is the largest buffer that a pooled checkBuffers keeps, in bytes.
const maxKeptBuffer = 32 << 10

var checkBufferPool = sync.Pool{New: func() any { return new(checkBuffers) }}

func (r *checkBuffers) release() {
	for _, b := range []*[]byte{&r.body, &r.out, &r.subject, &r.reader.Text} {
		if *b = (*b)[:0]; cap(*b) > maxKeptBuffer {
			*b = nil
		}
	}
	r.reader.Body = nil
	clear(r.checks[:r.reader.n]) // they point into the body
	r.outer = check{}
	checkBufferPool.Put(r)
}

// handleCheck decides one check.
func (s *Service) handleCheck(c *edge.Call) error { return s.decideBody(c, false) }

// handleChecks decides a batch.
func (s *Service) handleChecks(c *edge.Call) error { return s.decideBody(c, true) }

// decideBody decides a batch, or a single check.
func (s *Service) decideBody(c *edge.Call, batch bool) error {
	buf := checkBufferPool.Get().(*checkBuffers)
	defer buf.release()
	body, err := buf.read(c, batch)
	if err != nil {
		return err
	}
	list, single, err := buf.asked(batch)
	if err != nil {
		return err
	}
	if buf.gathered && (buf.reader.atomic || chargesAfter(list)) {
		return web.Invalid("checks", "must be independent and repeatable in a gathered batch")
	}
	if chargesAfter(list) {
		return s.cfg.Idempotency.Do(c, s.cfg.Cluster, body, func() error { return s.answerChecks(c, buf, list, single) })
	}
	return s.answerChecks(c, buf, list, single)
}

// read reads the body of a call, and returns it. Only a batch can be gathered.
func (r *checkBuffers) read(c *edge.Call, batch bool) (body []byte, err error) {
	if body, err = c.ReadBody(r.body[:0]); err != nil {
		return nil, err
	}
	if c.HTTP.Request.BodyStream() != nil {
		r.body = body // which may have grown
	}
	if err := c.CheckBodyHeaders(); err != nil {
		return nil, err
	}
	r.gathered, r.mayWait = false, true
	if batch {
		r.gathered, r.mayWait = c.Gathered()
	}
	r.reader.list, r.reader.lenient = r.checks[:], r.gathered
	if bad := r.reader.read(body, &r.outer); bad != nil {
		return nil, bad
	}
	return body, nil
}

// answerChecks decides checks that have been read, and writes the answer.
func (s *Service) answerChecks(c *edge.Call, buf *checkBuffers, list []check, single bool) error {
	slots := buf.slots[:len(list)]
	set := c.Settings
	allowed, err := s.decideChecks(c, set, buf, list, slots, single)
	for err == nil && s.cfg.Edge.Live() != set { // as policy.Decision.Take
		buf.giveBack(s.cfg.Limits, allowed)
		set = s.cfg.Edge.Live()
		allowed, err = s.decideChecks(c, set, buf, list, slots, single)
	}
	if err != nil {
		return err
	}
	covered, err := s.spendChecks(set, slots)
	if err != nil {
		buf.giveBack(s.cfg.Limits, allowed)
		return err
	}
	buf.bill(s.cfg.Limits, c.Undelivered(), allowed)
	s.rememberChecks(c, list, slots)
	recordChecks(c.Entry(), slots, buf.reader.atomic && !allowed)
	now, out := c.Now, buf.out[:0]
	if !allowed {
		now = s.cfg.Clock() // the checks may have waited
	}
	switch {
	case single:
		out = slots[0].append(out, now)
	case buf.gathered:
		out = buf.appendGathered(out, slots, now)
	default:
		out = append(out, `{"allowed":`...)
		out = strconv.AppendBool(out, allowed && covered)
		out = append(out, `,"checks":[`...)
		for i := range slots {
			if i > 0 {
				out = append(out, ',')
			}
			out = slots[i].append(out, now)
		}
		out = append(out, "]}"...)
	}
	buf.out = out
	c.WriteBody(http.StatusOK, out)
	if buf.gathered {
		c.HTTP.SetContentType("application/octet-stream")
	}
	return nil
}

// decideChecks decides all checks by what is live in set, together or each by itself. On an error nothing stays spent.
func (s *Service) decideChecks(c *edge.Call, set *policy.Settings, buf *checkBuffers, list []check, slots []checkSlot, single bool) (allowed bool, err error) {
	var fields []web.FieldError
	var failure error
	for i := range list {
		at := i
		if single {
			at = -1
		}
		err := s.resolve(c, set, buf, &list[i], &slots[i], at)
		bad, refused := errors.AsType[*web.Problem](err)
		switch {
		case err == nil:
		case refused && buf.gathered:
			slots[i] = checkSlot{again: sendAlone}
		case refused && bad.Errors != nil:
			fields = append(fields, bad.Errors...)
		default:
			failure = cmp.Or(failure, err)
		}
	}
	if err := cmp.Or(web.InvalidFields(fields), failure); err != nil {
		return false, err
	}
	err = c.Retry(func() (err error) {
		if buf.reader.atomic {
			allowed, err = s.decideTogether(set, buf, slots)
		} else {
			allowed, err = s.decideEach(set, buf, slots)
		}
		return err
	})
	return allowed, err
}

// resolve finds a check's limit and its charge. at is its index in the batch, or -1.
func (s *Service) resolve(c *edge.Call, set *policy.Settings, buf *checkBuffers, ch *check, slot *checkSlot, at int) error {
	fields := resolveCheck(set, ch, slot, at)
	if slot.after && buf.reader.atomic {
		fields = append(fields, web.FieldError{Field: checkPath(at, "charge"), Detail: `must not be "after" in an atomic batch, because such a charge is always spent`})
	}
	if fields != nil {
		return web.InvalidFields(fields)
	}
	of := c.Credential.Payer.OrganizationTenant()
	if slot.policy.IsBalance() {
		slot.charge = slot.policy.CheckBalance(of, ch.key, max(slot.cost, 1))
		return mayCheckBalance(c, set, slot.policy, ch.key)
	}
	if ch.given&fieldOwner != 0 {
		if own := c.Principal.Owner; own != "" && own != string(ch.owner) {
			return web.NewProblem(http.StatusForbidden, "forbidden", "a key with an owner can name only that owner in a check")
		}
		account, err := s.accounts.of(s.cfg.State, of.ID, ch.owner)
		if err != nil {
			return err
		}
		account.Now = c.Now
		slot.rule = set.RuleFor(slot.policy, account)
	}
	// A cost above the policy's own limit can never pass, and a refusal would promise that waiting helps. A limit of 0 is meant to refuse everything.
	if most := ceiling(slot.rule); most > 0 && slot.cost > most && !slot.after && !ch.givesBack && ch.given&fieldOwner == 0 {
		return web.Invalid(checkPath(at, fieldCost.name()), "must not exceed the most that the limit can admit at once, which is "+strconv.FormatInt(most, 10))
	}
	buf.subject = policy.AppendCheck(buf.subject[:0], of.ID, ch.key)
	slot.charge = policy.NewCharge(s.cfg.Limits, slot.policy.Space, slot.rule, buf.subject, of, max(slot.cost, 1))
	return nil
}

// undecided returns the error of checks of which the limiter has left one undecided.
func undecided(slots []checkSlot) error {
	verdicts := make([]limiter.Verdict, len(slots))
	for i := range slots {
		verdicts[i] = slots[i].verdict
	}
	return waiting.Undecided(verdicts)
}

// giveBack gives back what the checks that were just decided have spent.
func (r *checkBuffers) giveBack(limits policy.Limits, allowed bool) {
	for at := range r.n {
		if r.took(at, allowed) {
			limits.Refund(r.charges[at : at+1])
		}
	}
}

// bill spends what the checks have taken of quotas and balances, which the limiter only holds until then. If later is not nil, that waits
// until the response has left.
func (r *checkBuffers) bill(limits policy.Limits, later *policy.Undelivered, allowed bool) {
	for at := range r.n {
		switch c := &r.charges[at]; {
		case !c.Certain || !r.took(at, allowed):
		case later != nil:
			later.Add(c)
		default:
			limits.Settle(c, c.Cost)
		}
	}
}

// took reports whether a charge was taken. An atomic batch has taken everything or nothing, whatever the single verdicts say.
func (r *checkBuffers) took(at int, allowed bool) bool {
	return r.reader.atomic && allowed || !r.reader.atomic && r.verdicts[at].Outcome == limiter.Admitted
}

// asked returns the checks of a request: the elements of "checks", or the object itself unless batch is true.
func (r *checkBuffers) asked(batch bool) (list []check, single bool, err error) {
	given := r.outer.given
	if given&fieldChecks == 0 {
		if batch {
			return nil, false, web.Invalid("checks", "is missing")
		}
		if given&fieldAtomic != 0 {
			return nil, false, web.Invalid("atomic", "is only allowed in a batch")
		}
		r.checks[0] = r.outer
		r.reader.n = 1
		return r.checks[:1], true, nil
	}
	if !batch {
		return nil, false, web.Invalid("checks", "is only allowed at /api/v1/limits/check-many")
	}
	if given&^(fieldChecks|fieldAtomic) != 0 {
		return nil, false, web.Invalid("checks", "must be given alone: put any other limit into a separate entry")
	}
	if r.reader.n == 0 {
		return nil, false, web.Invalid("checks", "must have at least one entry")
	}
	return r.checks[:r.reader.n], false, nil
}

// resolveCheck finds a check's limit, and returns what is wrong with its fields.
func resolveCheck(set *policy.Settings, ch *check, slot *checkSlot, at int) (fields []web.FieldError) {
	wrong := func(f checkField, detail string) {
		fields = append(fields, web.FieldError{Field: checkPath(at, f.name()), Detail: detail})
	}
	switch n := len(ch.key); {
	case ch.given&fieldKey == 0:
		wrong(fieldKey, "is missing")
	case n == 0 || n > maxCheckKey:
		wrong(fieldKey, "must have 1 to 256 bytes")
	}
	if ch.given&fieldOwner != 0 && ch.given&fieldPolicy == 0 {
		wrong(fieldOwner, "needs a policy, whose plan_limits and overrides set the owner's limit")
	} else if n := len(ch.owner); ch.given&fieldOwner != 0 && (n == 0 || n > maxCheckKey) {
		wrong(fieldOwner, "must name a customer; leave the field out for the policy's own limit")
	}
	slot.again = 0
	if ch.given&fieldPolicy != 0 {
		slot.policy = set.NamedCheck(ch.policy)
		if slot.policy == nil {
			wrong(fieldPolicy, "is not the name of a policy for checks")
		} else {
			slot.rule = slot.policy.Rule
		}
		for f := fieldLimit; f <= fieldBurst; f <<= 1 {
			if ch.given&f != 0 {
				wrong(f, "is set by the policy")
			}
		}
	} else {
		slot.policy = set.Check()
		slot.rule = ch.rule(wrong)
	}
	slot.cost = 1
	if ch.given&fieldCost != 0 {
		slot.cost = ch.cost
	}
	after := string(ch.charge) == policy.ChargeAfter
	if ch.given&fieldCharge != 0 && !after && string(ch.charge) != policy.ChargeBefore {
		wrong(fieldCharge, "must be before or after")
	}
	slot.after = after && slot.cost > 0
	if slot.cost < 0 || slot.cost > policy.MaxCost {
		wrong(fieldCost, "must be 0 to 1000000000000")
	}
	return fields
}

// ceiling returns the most that may pass at once.
func ceiling(r limiter.Rule) int64 {
	if r.Algorithm == limiter.TokenBucket {
		return r.Burst
	}
	return r.Limit
}

// checkAlgorithms are the algorithms by the names that clients use.
var checkAlgorithms = map[string]limiter.Algorithm{
	"sliding_window": limiter.SlidingWindow,
	"fixed_window":   limiter.FixedWindow,
	"token_bucket":   limiter.TokenBucket,
}

// rule returns the limit that a check brings along; what is wrong with it goes to wrong.
func (ch *check) rule(wrong func(checkField, string)) limiter.Rule {
	r := limiter.Rule{Limit: ch.limit, Window: ch.window, Algorithm: limiter.SlidingWindow}
	switch {
	case ch.given&fieldLimit == 0:
		wrong(fieldLimit, "is required unless a policy is given")
	case r.Limit < 0 || r.Limit > policy.MaxLimit:
		wrong(fieldLimit, "must be 0 to 1000000000000")
	}
	switch {
	case ch.given&fieldWindow != 0 && ch.given&(fieldPeriod|fieldTimeZone|fieldAnchorDay) != 0:
		wrong(fieldWindow, "must not be given with window, time_zone or anchor_day")
	case ch.byCalendar() || ch.given&(fieldTimeZone|fieldAnchorDay) != 0:
		r.Window, r.Algorithm = ch.calendarWindow(wrong), limiter.FixedWindow
	case ch.given&fieldPeriod != 0:
		var ok bool
		if r.Window, ok = policy.WindowSeconds(ch.period); !ok {
			wrong(fieldPeriod, policy.WrongWindow)
		}
	case ch.given&fieldWindow == 0:
		wrong(fieldWindow, "is required unless policy or window is given")
	case r.Window < 1 || r.Window > policy.MaxWindow:
		wrong(fieldWindow, "must be 1 to 2678400")
	}
	if ch.given&fieldAlgorithm != 0 {
		algorithm, known := checkAlgorithms[string(ch.algorithm)]
		if r.Algorithm = algorithm; !known {
			wrong(fieldAlgorithm, "must be sliding_window, fixed_window or token_bucket")
		} else if ch.byCalendar() && algorithm != limiter.FixedWindow {
			wrong(fieldAlgorithm, "must be fixed_window for a calendar window")
		}
	}
	switch {
	case r.Algorithm == limiter.TokenBucket && ch.given&fieldBurst == 0:
		r.Burst = max(r.Limit, 1)
	case r.Algorithm == limiter.TokenBucket && (ch.burst < 1 || ch.burst > policy.MaxLimit):
		wrong(fieldBurst, "must be 1 to 1000000000000")
	case r.Algorithm == limiter.TokenBucket:
		r.Burst = ch.burst
	case ch.given&fieldBurst != 0:
		wrong(fieldBurst, "does not apply to this algorithm")
	}
	return r
}

// byCalendar reports whether the check's window is a period of the calendar.
func (ch *check) byCalendar() bool {
	return ch.given&fieldPeriod != 0 && calendar.IsPeriod(string(ch.period))
}

// calendarWindow returns the calendar window that a check brings along; what is wrong with it goes to wrong.
func (ch *check) calendarWindow(wrong func(checkField, string)) int64 {
	w, err := calendar.New(string(ch.period), string(ch.timeZone), ch.anchorDay)
	switch {
	case !ch.byCalendar():
		wrong(fieldPeriod, policy.NoCalendarWindow)
	case err != nil:
		wrong(checkNamed([]byte(err.Field), false), err.Problem)
	}
	return int64(w)
}

// decideEach decides each check by itself. allowed says that all may pass. On an error nothing stays spent.
func (s *Service) decideEach(set *policy.Settings, buf *checkBuffers, slots []checkSlot) (allowed bool, err error) {
	var pending []int // in charges; only what needs another node allocates
	buf.n = 0
	for i := range slots {
		slot := &slots[i]
		if slot.after || slot.again != 0 {
			slot.verdict = limiter.Verdict{} // spendChecks fills it, or the client asks again
			continue
		}
		if slot.cost == 0 {
			slot.peek(s.cfg.Limits)
			continue
		}
		at := buf.charge(i, slot)
		outcome, wait := s.cfg.Limits.TryTake(buf.charges[at:at+1], buf.verdicts[at:at+1])
		switch {
		case !wait:
			buf.verdicts[at].Outcome = outcome
		case buf.mayWait:
			pending = append(pending, at)
		default:
			buf.n--
			slot.again, slot.verdict = sendToWait, limiter.Verdict{}
		}
	}
	if len(pending) > 0 {
		s.takeWaiting(buf.charges[:], buf.verdicts[:], pending)
	}
	outcome := limiter.Admitted
	for at := range buf.n {
		slot, v := &slots[buf.places[at]], &buf.verdicts[at]
		slot.verdict = *v
		set.Count(slot.policy, &slot.charge.Bucket, v, v.Outcome)
	}
	for i := range slots {
		if slot := &slots[i]; buf.gathered && slot.verdict.Outcome == limiter.Undecided {
			slot.again = sendAlone // it then waits for the node to recover, or goes to another node
		} else {
			outcome = max(outcome, slot.verdict.Outcome)
		}
	}
	if outcome == limiter.Undecided {
		for at := range buf.n {
			if buf.verdicts[at].Outcome == limiter.Admitted {
				s.cfg.Limits.Refund(buf.charges[at : at+1])
			}
		}
		return false, undecided(slots)
	}
	return outcome == limiter.Admitted, nil
}

// decideTogether lets all checks pass, or spends from none. Each verdict says what its check alone would get. Checks that
// only look come first: they must let one unit pass.
func (s *Service) decideTogether(set *policy.Settings, buf *checkBuffers, slots []checkSlot) (allowed bool, err error) {
	buf.n = 0
	whole := limiter.Admitted
	for i := range slots {
		if slot := &slots[i]; slot.cost == 0 {
			slot.peek(s.cfg.Limits)
			whole = max(whole, slot.verdict.Outcome)
		} else {
			buf.charge(i, slot)
		}
	}
	charges, verdicts := buf.charges[:buf.n], buf.verdicts[:buf.n]
	if whole == limiter.Admitted && buf.n > 0 {
		whole = s.cfg.Limits.Take(charges, verdicts)
		for at := range charges {
			slot := &slots[buf.places[at]]
			slot.verdict = verdicts[at]
			set.Count(slot.policy, &slot.charge.Bucket, &slot.verdict, whole)
		}
	} else {
		for at := range charges {
			slot := &slots[buf.places[at]]
			slot.verdict = s.cfg.Limits.Peek(charges[at])
			whole = max(whole, slot.verdict.Outcome)
		}
	}
	if whole == limiter.Undecided {
		return false, undecided(slots)
	}
	return whole == limiter.Admitted, nil
}

// charge adds the charge of the i-th check and returns its index.
func (r *checkBuffers) charge(i int, slot *checkSlot) int {
	at := r.n
	r.n++
	r.places[at] = i
	r.charges[at] = slot.charge
	r.charges[at].Certain = !slot.charge.Quota.IsZero()
	r.verdicts[at] = limiter.Verdict{}
	return at
}

// peek looks whether one unit would pass, and spends nothing.
func (s *checkSlot) peek(limits policy.Limits) {
	s.verdict = limits.Peek(s.charge)
}

// shown returns the figures of the answer. A balance is never reset, so its reset is now.
func (s *checkSlot) shown(now int64) (remaining, reset, retry int64) {
	v := &s.verdict
	if s.rule.Algorithm == limiter.Balance {
		return v.Remaining, now, v.RetryAfter
	}
	if v.Outcome == limiter.Refused && s.rule.Limit > 0 && (s.after || s.cost <= ceiling(s.rule)) { // otherwise no wait helps
		retry = max(v.RetryAfter, 1)
	}
	return min(max(v.Remaining, 0), ceiling(s.rule)), policy.Reset(s.rule, v, now), retry
}

func (s *checkSlot) detail() string {
	return cmp.Or(policy.Trouble(&s.verdict), policy.Shortfall(&s.verdict))
}

func (s *checkSlot) remainingRequests() int64 {
	return policy.RemainingRequests(policy.Candidate{Limit: s.policy, Verdict: &s.verdict, Cost: max(s.cost, 1)})
}

// append writes the answer to one check.
func (s *checkSlot) append(b []byte, now time.Time) []byte {
	k := s.kind()
	remaining, reset, retry := s.shown(now.Unix())
	b = k.append(append(b, '{'))
	b = strconv.AppendInt(append(b, `,"remaining":`...), remaining, 10)
	b = strconv.AppendInt(append(b, `,"remaining_requests":`...), s.remainingRequests(), 10)
	b = time.Unix(reset, 0).UTC().AppendFormat(append(b, `,"reset_at":"`...), time.RFC3339)
	b = strconv.AppendInt(append(b, `","retry_after":`...), retry, 10)
	b = strconv.AppendInt(append(b, `,"retry_after_ms":`...), policy.RetryMillis(&s.verdict, retry, now.UnixMilli()), 10)
	return append(b, '}')
}
