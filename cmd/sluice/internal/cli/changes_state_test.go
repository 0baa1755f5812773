package cli_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// wholeState has the fields of all users, sessions, identities, organizations, members, invitations, owners, keys, balances and blocks.
// It takes them from the records by reflection, so it also has a field that is added later.
type wholeState map[string]map[string]string

// bookkeeping are the fields that only count, date or encode what other fields show.
var bookkeeping = strings.Fields(`Version ChangedAt DescendantRotatedAt InterruptedAt LastUsedAt PasswordVersion EmailVersion
	Keys Owners Made Makers Binds Inherits OwnEnd OwnScopes RestoredFrom SuspensionID RevocableFrom HasMetadata GotSecrets FirstEmail EndReason`)

func (s wholeState) add(name string, record any) map[string]string {
	fields := map[string]string{}
	s[name] = fields
	value := reflect.ValueOf(record)
	for i := range value.NumField() {
		field := value.Type().Field(i)
		if !field.IsExported() || slices.Contains(bookkeeping, field.Name) {
			continue
		}
		switch v := value.Field(i).Interface().(type) {
		case state.Metadata:
			for key, text := range v.All() {
				fields["Metadata:"+key] = text
			}
		case state.Overrides:
			for _, o := range v.All() {
				fields["Limit:"+o.Policy], fields["Until:"+o.Policy] = fmt.Sprint(o.Limit), fmt.Sprint(o.ExpiresAt)
			}
		default:
			fields[field.Name] = fmt.Sprint(v)
		}
	}
	return fields
}

// addWindow replaces the field that encodes a window by its parts.
func addWindow(fields map[string]string, encoded string, window int64) {
	delete(fields, encoded)
	fields["Window"], fields["Day"], fields["Zone"] = fmt.Sprint(window), "0", ""
	if w := calendar.Window(window); w.Valid() {
		fields["Window"], fields["Day"], fields["Zone"] = w.Period(), fmt.Sprint(w.AnchorDay()), w.TimeZone()
	}
}

func readWholeState(t *testing.T, view *raftfsm.View) wholeState {
	t.Helper()
	const all = 10_000
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := wholeState{}
	users, err := view.Users("", all)
	check(err)
	for _, u := range users {
		s.add(u.ID, u)
		sessions, err := view.SessionsOf(u.ID)
		check(err)
		s[u.ID]["Sessions"] = fmt.Sprint(len(sessions))
		identities, err := view.IdentitiesOf(u.ID)
		check(err)
		s[u.ID]["Identities"] = fmt.Sprint(identities)
	}
	organizations, err := view.Organizations("", all)
	check(err)
	for _, o := range organizations {
		s.add(o.ID, o)
		members, err := view.MembersOf(o.ID, "", all)
		check(err)
		for _, m := range members {
			s.add(o.ID+"/"+m.UserID, m)
		}
		invitations, err := view.InvitationsTo(o.ID, "", all)
		check(err)
		for _, i := range invitations {
			sender, err := view.User(i.By.UserID)
			check(err)
			s.add(o.ID+"/invited/"+i.Invitee(), i)["Open"] = fmt.Sprint(i.Open(sender, i.CreatedAt))
		}
		owners, _, err := view.Owners(o.ID, "", all, all, func(*state.Owner) bool { return true })
		check(err)
		for _, listed := range owners {
			owner, err := view.Owner(o.ID, listed.ID)
			check(err)
			if owner == nil {
				owner = &listed
			}
			fields, billing := s.add(o.ID+"/"+owner.ID, *owner), calendar.Billing(owner.Billing)
			delete(fields, "Billing")
			fields["Day"], fields["Zone"] = fmt.Sprint(billing.AnchorDay()), billing.TimeZone()
		}
	}
	keys, err := view.AllKeys("", "", all)
	check(err)
	for _, listed := range keys {
		k, err := view.Key(listed.ID)
		check(err)
		addWindow(s.add(k.ID, *k), "RateWindow", k.RateWindow)
	}
	var balances []quota.BalanceName
	check(quota.EachBalance(view, "", quota.ID{}, func(name quota.BalanceName) bool {
		balances = append(balances, name)
		return true
	}))
	for _, name := range balances {
		r, err := quota.Read[quota.Record](view, quota.RecordKey(name.ID()))
		check(err)
		b := r.Balance
		fields := s.add(quota.FormatBalanceID(name.ID()), b.Refill)
		addWindow(fields, "Window", b.Refill.Window)
		fields["LowAt"], fields["NextRefill"], fields["Left"] = fmt.Sprint(b.LowAt), fmt.Sprint(b.RefilledUntil), fmt.Sprint(b.Account.Left())
	}
	blocks, err := view.Blocks()
	check(err)
	for _, b := range blocks {
		s.add(b.Network, b)
	}
	return s
}

// differences returns "+name" for each new record, "-name" for each one that is gone, and "name.Field" with the new value for the rest.
func (s wholeState) differences(after wholeState) map[string]string {
	found := map[string]string{}
	for name := range after {
		if s[name] == nil {
			found["+"+name] = ""
		}
	}
	for name, fields := range s {
		if after[name] == nil {
			found["-"+name] = ""
			continue
		}
		both := maps.Clone(fields)
		maps.Copy(both, after[name])
		for field := range both {
			if value := after[name][field]; value != fields[field] {
				found[name+"."+field] = value
			}
		}
	}
	return found
}
