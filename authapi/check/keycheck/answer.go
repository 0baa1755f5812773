package keycheck

import (
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

const (
	codeValid = "valid"
	// Only a gathered check gets these codes. It has spent nothing, and its client sends it again.
	codeSendToWait = "send_to_wait" // in a batch that may wait
	codeSendAlone  = "send_alone"   // to learn its error
)

// verdict is what became of a check.
type verdict struct {
	code, detail string
	reason       string // as in a problem
	metadata     []byte // JSON; nil for none
	holdID       string
	standing     policy.Standing
}

// append appends the JSON of the check's Answer.
func (v *verdict) append(b []byte, q *check) []byte {
	if v.code == codeSendToWait || v.code == codeSendAlone {
		return append(appendText(append(b, `{"code":`...), v.code), '}')
	}
	b = strconv.AppendBool(append(b, `{"valid":`...), v.code == codeValid)
	b = appendText(append(b, `,"code":`...), v.code)
	b = q.appendField(b, `,"detail":`, v.detail)
	b = q.appendField(b, `,"reason":`, v.reason)
	b = v.appendIdentity(b, q)
	b = appendList(append(b, `,"violated_policies":`...), v.standing.Violated[:])
	b = q.appendField(b, `,"exceeded":`, v.standing.Exceeded)
	b = v.appendBalances(append(b, `,"balances":`...))
	b = q.appendField(b, `,"hold_id":`, v.holdID)
	if v.standing.ResetAt == 0 {
		return append(b, `,"rate_limit":null}`...)
	}
	b = strconv.AppendInt(append(b, `,"rate_limit":{"limit":`...), v.standing.Limit, 10)
	b = strconv.AppendInt(append(b, `,"remaining":`...), v.standing.Remaining, 10)
	b = strconv.AppendInt(append(b, `,"remaining_requests":`...), v.standing.Requests, 10)
	b = appendTime(append(b, `,"reset_at":`...), v.standing.ResetAt*1000)
	b = strconv.AppendInt(append(b, `,"retry_after":`...), v.standing.RetryAfter, 10)
	b = strconv.AppendInt(append(b, `,"retry_after_ms":`...), v.standing.RetryMillis, 10)
	return append(b, "}}"...)
}

func (v *verdict) appendBalances(b []byte) []byte {
	b = append(b, '[')
	for i, left := range &v.standing.Balances {
		if left.Policy == "" {
			break
		}
		if i > 0 {
			b = append(b, ',')
		}
		b = quota.AppendBalanceID(append(b, `{"id":"`...), left.ID)
		b = appendText(append(b, `","policy":`...), left.Policy)
		b = append(strconv.AppendInt(append(b, `,"remaining":`...), left.Remaining, 10), '}')
	}
	return append(b, ']')
}

func (v *verdict) appendIdentity(b []byte, q *check) []byte {
	p, plan, role := new(credential.Principal), "", ""
	var scopes []string
	if q.Credential != nil {
		p, plan, role = q.Credential.Principal, q.Credential.Payer.PlanName(), q.Credential.Role
		scopes = q.Credential.StatedScopes(q.Settings)
	}
	issuer, user := "", p.UserID
	if t := p.Foreign; t != nil { // organization_id always means one of this cluster's, as in introspection
		issuer, user = t.Issuer, t.Subject
	}
	b = q.appendField(b, `,"method":`, string(p.Method))
	b = q.appendField(b, `,"issuer":`, issuer)
	b = q.appendField(b, `,"key_id":`, p.KeyID)
	b = q.appendField(b, `,"user_id":`, user)
	b = q.appendField(b, `,"organization_id":`, p.OrganizationID)
	b = q.appendField(b, `,"role":`, role)
	b = q.appendField(b, `,"owner":`, p.CountedOwner())
	b = q.appendField(b, `,"environment":`, p.Environment)
	b = q.appendField(b, `,"plan":`, plan)
	if b = append(append(b, `,"metadata":`...), v.metadata...); v.metadata == nil {
		b = append(b, "{}"...)
	}
	b = append(b, `,"scopes":`...)
	if p.SelfService {
		b = appendListed(b, q.Settings, scopes)
	} else {
		b = appendList(b, scopes)
	}
	if b = append(b, `,"expires_at":`...); p.ExpiresAt == 0 {
		return append(b, "null"...)
	}
	return appendTime(b, p.ExpiresAt)
}

// appendField appends a field whose value is a text or null. name has the punctuation around it.
func (q *check) appendField(b []byte, name, text string) []byte {
	if text == "" && q.omitsNulls {
		return b
	}
	return appendText(append(b, name...), text)
}

// appendList appends a JSON array of the texts that are not empty.
func appendList(b []byte, texts []string) []byte {
	b = append(b, '[')
	separator := ""
	for _, text := range texts {
		if text != "" {
			b, separator = appendText(append(b, separator...), text), ","
		}
	}
	return append(b, ']')
}

// appendListed is appendList for the scopes of a credential of a self-service organization.
func appendListed(b []byte, set *policy.Settings, scopes []string) []byte {
	b = append(b, '[')
	separator := ""
	set.EachListed(scopes, func(scope string) { b, separator = appendText(append(b, separator...), scope), "," })
	return append(b, ']')
}

// appendText appends a JSON string, or null for "".
func appendText(b []byte, text string) []byte {
	if text == "" {
		return append(b, "null"...)
	}
	b = append(b, '"')
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r < ' ':
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}

func appendTime(b []byte, millis int64) []byte {
	return append(time.UnixMilli(millis).UTC().AppendFormat(append(b, '"'), time.RFC3339), '"')
}
