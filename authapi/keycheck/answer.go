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

const codeValid = "valid"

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
	b = strconv.AppendBool(append(b, `{"valid":`...), v.code == codeValid)
	b = appendText(append(b, `,"code":`...), v.code)
	b = appendText(append(b, `,"detail":`...), v.detail)
	b = appendText(append(b, `,"reason":`...), v.reason)
	b = v.appendIdentity(b, q)
	b = appendList(append(b, `,"violated_policies":`...), v.standing.Violated[:])
	b = appendText(append(b, `,"exceeded":`...), v.standing.Exceeded)
	b = v.appendBalances(append(b, `,"balances":`...))
	b = appendText(append(b, `,"hold_id":`...), v.holdID)
	if v.standing.ResetAt == 0 {
		return append(b, `,"rate_limit":null}`...)
	}
	b = strconv.AppendInt(append(b, `,"rate_limit":{"limit":`...), v.standing.Limit, 10)
	b = strconv.AppendInt(append(b, `,"remaining":`...), v.standing.Remaining, 10)
	b = strconv.AppendInt(append(b, `,"remaining_requests":`...), v.standing.Requests, 10)
	b = appendTime(append(b, `,"reset_at":`...), v.standing.ResetAt*1000)
	b = strconv.AppendInt(append(b, `,"retry_after":`...), v.standing.RetryAfter, 10)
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
	b = appendText(append(b, `,"method":`...), string(p.Method))
	b = appendText(append(b, `,"issuer":`...), issuer)
	b = appendText(append(b, `,"key_id":`...), p.KeyID)
	b = appendText(append(b, `,"user_id":`...), user)
	b = appendText(append(b, `,"organization_id":`...), p.OrganizationID)
	b = appendText(append(b, `,"role":`...), role)
	b = appendText(append(b, `,"owner":`...), p.CountedOwner())
	b = appendText(append(b, `,"environment":`...), p.Environment)
	b = appendText(append(b, `,"plan":`...), plan)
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
func appendListed(b []byte, set *policy.Set, scopes []string) []byte {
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
