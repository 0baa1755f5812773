package oauth

import (
	"context"
	"strings"

	"sluice/authapi/web"
)

// assurance says how sure it is that an e-mail address belongs to the person who signs in.
type assurance uint8

const (
	// unverified addresses are never used.
	unverified assurance = iota
	// trusted: the provider has not verified the address, but Provider.TrustEmail is set.
	trusted
	// verifiedOnce: the provider has verified the address, but it may be somebody else's by now. That is enough for
	// the person's own account. It is not enough to claim another, or to take its address.
	verifiedOnce
	// vouched: the provider says that the address is the person's.
	vouched
)

// String returns the name that logs and audit events use.
func (a assurance) String() string {
	return [...]string{unverified: "unverified", trusted: "trusted", verifiedOnce: "verified_once", vouched: "verified"}[a]
}

// address is an e-mail address as a provider gave it.
type address struct {
	email     string
	assurance assurance
}

// normal returns the address in the form that accounts have. ok is false if it is unverified or invalid.
func (a address) normal() (email string, ok bool) {
	if a.assurance == unverified {
		return "", false
	}
	return web.NormalEmail(a.email)
}

// isProven reports whether the address counts as verified. That is also enough for an account that an operator has created.
func (a address) isProven() bool { return a.assurance == vouched || a.assurance == trusted }

// person is whom a provider vouches for.
type person struct {
	subject string
	name    string    // what the provider calls the user; "" if it does not say
	emails  []address // the primary one first
	// more asks for the addresses, and its answer replaces emails. It is nil if there is nothing to ask.
	more func(context.Context) ([]address, error)
}

// addresses returns the person's addresses, the primary one first.
func (w *person) addresses(ctx context.Context) ([]address, error) {
	if w.more != nil {
		emails, err := w.more(ctx)
		if err != nil {
			return nil, err
		}
		w.emails, w.more = emails, nil
	}
	return w.emails, nil
}

// address returns the address that equals preferred, a normal form. Otherwise it returns the primary address, or the zero value.
func (w *person) address(ctx context.Context, preferred string) (address, error) {
	emails, err := w.addresses(ctx)
	if len(emails) == 0 {
		return address{}, err
	}
	for _, a := range emails {
		if email, ok := a.normal(); ok && email == preferred {
			return a, nil
		}
	}
	return emails[0], nil
}

// maxShown is how many of a person's addresses an operator is shown.
const maxShown = 5

// shown describes the addresses that have come, as in "bob@example.com (verified)".
func (w *person) shown() string {
	var parts []string
	for _, a := range w.emails[:min(len(w.emails), maxShown)] {
		parts = append(parts, web.Printable(a.email)+" ("+a.assurance.String()+")")
	}
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}
