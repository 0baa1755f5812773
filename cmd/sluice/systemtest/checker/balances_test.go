package checker

import (
	"testing"
	"time"
)

func TestCheck_Payments(t *testing.T) {
	for name, c := range map[string]struct {
		grant   Grant
		payment Payment
		wrong   bool
	}{
		"the last unit":                {Grant{}, Payment{Cost: 1, Effect: Done}, false},
		"one unit more":                {Grant{}, Payment{Cost: 2, Effect: Done}, true},
		"no answer":                    {Grant{}, Payment{Cost: 2}, false},
		"a grant without an answer":    {Grant{Span: span(3, 9), Amount: 1}, Payment{Cost: 2, Effect: Done}, false},
		"a refused grant":              {Grant{Span: span(3, 3), Amount: 1, Effect: None}, Payment{Cost: 2, Effect: Done}, true},
		"a later grant":                {Grant{Span: span(7, 7), Amount: 1, Effect: Done}, Payment{Cost: 2, Effect: Done}, true},
		"the grant of another balance": {Grant{Balance: "other", Amount: 1, Effect: Done}, Payment{Cost: 2, Effect: Done}, true},
	} {
		c.payment.Span = span(5, 6)
		wantViolation(t, name, History{
			Grants:   []Grant{{Span: span(1, 1), Amount: 10, Effect: Done}, c.grant},
			Payments: []Payment{c.payment, {Span: span(2, 2), Cost: 9, Effect: Done}},
		}, Overspent, c.wrong)
	}
}

func TestCheck_Statements(t *testing.T) {
	doubt := Statement{Granted: 100, Spent: 5, InDoubt: 8, Remaining: 87, Complete: true}
	for name, c := range map[string]struct {
		statement Statement
		history   History
		wrong     bool
	}{
		"the least":              {statement: Statement{Granted: 100, Spent: 10, Held: 3, Remaining: 87, Complete: true}},
		"the most":               {statement: Statement{Granted: 120, Spent: 13, Remaining: 107, Complete: true}},
		"a silent node":          {statement: Statement{Granted: 100, InDoubt: 5, Remaining: 95}},
		"a power cut":            {statement: doubt, history: History{PowerCuts: []time.Time{at(3)}}},
		"a lost node":            {statement: doubt, history: History{Removals: []Removal{{At: at(3)}}}},
		"an earlier power cut":   {statement: doubt, history: History{PowerCuts: []time.Time{at(0)}}, wrong: true},
		"a wrong sum":            {statement: Statement{Granted: 100, Spent: 10, Remaining: 89}, wrong: true},
		"a debt":                 {statement: Statement{Granted: 100, Owed: 1, Spent: 10, Remaining: 91}, wrong: true},
		"a lost grant":           {statement: Statement{Granted: 20, Spent: 10, Remaining: 10}, wrong: true},
		"a grant counted twice":  {statement: Statement{Granted: 140, Spent: 10, Remaining: 130}, wrong: true},
		"a refusal that is paid": {statement: Statement{Granted: 100, Spent: 14, Remaining: 86}, wrong: true},
		"a lost charge":          {statement: Statement{Granted: 100, Spent: 9, Remaining: 91, Complete: true}, wrong: true},
	} {
		h := c.history
		h.Grants = []Grant{{Span: span(1, 1), Amount: 100, Effect: Done}, {Span: span(2, 2), Amount: 20}}
		h.Payments = []Payment{
			{Span: span(2, 2), Cost: 10, Effect: Done}, {Span: span(2, 2), Cost: 1}, {Span: span(2, 2), Cost: 1, Effect: None},
			{Span: span(9, 9), Cost: 2, Effect: Done}, {Span: span(11, 11), Cost: 4, Effect: Done},
		}
		c.statement.Span = span(10, 10)
		h.Statements = []Statement{c.statement}
		wantViolation(t, name, h, StatementWrong, c.wrong)
	}
}

func TestCheck_Slots(t *testing.T) {
	for name, c := range map[string]struct {
		first, last float64
		wrong       bool
	}{
		"before the second": {2, 3.9, false},
		"after the second":  {6.1, 20, false},
		"into the second":   {2, 4.1, true},
		"for one moment":    {5, 5, true},
	} {
		streams := []Stream{{"n1", at(4), at(6)}, {"n2", at(c.first), at(c.last)}, {"n3", at(1), at(9)}}
		wantViolation(t, name, History{Slots: 2, Streams: streams}, SlotsExceeded, c.wrong)
	}
}
