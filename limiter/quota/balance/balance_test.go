package balance

import (
	"reflect"
	"testing"
)

func wantStatement(t *testing.T, got, want Statement) {
	t.Helper()
	if got.Grants = nil; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAccount_LateCostGoesToTheGrantOfItsEra(t *testing.T) {
	var a Account
	a.Add(Grant{Amount: 100})
	a.Add(Grant{Amount: 50, ExpiresAt: 10})
	a.Spend(5, 0)
	a.Expire(10)
	if finished := a.Finish(0); finished != nil {
		t.Errorf("finished %+v, although a cost may still come", finished)
	}
	a.Spend(20, 0)
	a.Spend(1, a.Era)
	wantStatement(t, a.Statement([]Claim{{3, 0}}, []Claim{{2, 1}}), Statement{Granted: 150, Spent: 26, Held: 3, InDoubt: 2, Expired: 22, Remaining: 97})
}

func TestAccount_NextGrantPaysWhatIsOwed(t *testing.T) {
	var a Account
	a.Add(Grant{Amount: 10})
	a.Spend(25, 0)
	wantStatement(t, a.Statement([]Claim{{3, 0}}, nil), Statement{Granted: 10, Owed: 15, Spent: 25})
	a.Add(Grant{Amount: 20})
	a.Clear()
	wantStatement(t, a.Statement(nil, nil), Statement{Granted: 30, Spent: 25, Withdrawn: 5})
}

func TestAccount_StaysWithinItsBounds(t *testing.T) {
	var a Account
	for day := range int64(200) {
		a.Add(Grant{Amount: 1, ExpiresAt: day + 1})
		a.Expire(day + 1)
		a.Finish(0)
	}
	if len(a.Grants) != maxKept || a.Add(Grant{Amount: MaxTotal - 199}) || !a.Add(Grant{Amount: MaxTotal - 200}) {
		t.Errorf("%d grants, %d granted", len(a.Grants), a.Granted)
	}
	a.Spend(2*MaxTotal, a.Era)
	wantStatement(t, a.Statement(nil, nil), Statement{Granted: MaxTotal, Spent: MaxTotal - 200, Expired: 200})
}
