package acme

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"sluice/node/adminapi"
)

// This file tells the operator how things stand.

// Status describes one name.
type Status = adminapi.Domain

// Status describes each of this node's domains.
func (s *Service) Status() []Status {
	list := []Status{}
	for _, name := range s.cfg.Domains {
		list = append(list, s.status(s.record(name)))
	}
	return list
}

func (s *Service) status(r stored) Status {
	now := s.cfg.Clock().UnixMilli()
	at := func(millis int64) time.Time { return time.Unix(millis/1000, 0).UTC() }
	status := Status{
		Name: r.Name, Directory: r.Directory, NextOrderAt: at(max(r.orderAt(now), now)), Overdue: r.overdue(s.started.UnixMilli(), now),
		Error: r.Failure, Cure: r.Cure,
	}
	if r.pair != nil {
		status.ExpiresAt = new(at(r.NotAfter))
	}
	return status
}

// cures has the likely cure for the authority's errors (RFC 8555, section 6.7). NAME stands for the name.
var cures = map[string]string{
	acme.ProblemTypeDNS:                     "give NAME a record in public DNS with the address of the node or its balancer",
	acme.ProblemTypeConnection:              "open port 443 to the internet at every address that NAME has in DNS, including IPv6",
	acme.ProblemTypeCAA:                     "allow this authority in the CAA records of NAME in DNS",
	acme.ProblemTypeRateLimited:             "wait for the next order, because the authority's rate limit is spent",
	acme.ProblemTypeRejectedIdentifier:      "correct NAME in http.acme.domains, or use http.tls_cert for it",
	acme.ProblemTypeInvalidContact:          "correct or remove http.acme.email",
	acme.ProblemTypeExternalAccountRequired: "choose an http.acme.directory that needs no external account, or use http.tls_cert",
	acme.ProblemTypeServerInternal:          "wait for the next order, and look at the authority's status page",
}

const (
	cureCheck = "check that DNS has the right addresses for NAME, that port 443 is open there, and that no proxy or CDN ends TLS before Sluice"
	cureTrust = "install the system's CA certificates, or name the directory's own CA in http.acme.ca_file, and restart the nodes"
	cureReach = "check that the leader can reach http.acme.directory, and that the authority is up"
	curePause = "the authority has paused NAME: search the leader's log for 'certificate not issued', and open the link there"
	cureOther = "check http.acme.directory and the authority's status page"
)

// explain returns why an order has failed in one line, and the likely cure.
func explain(name string, err error) (failure, cure string) {
	failure, cure = err.Error(), cureOther
	if refusal, ok := errors.AsType[acme.Problem](err); ok {
		if _, checked := refusal.Resource.(acme.Authorization); checked {
			cure = cureCheck
		}
		failure = strings.TrimPrefix(refusal.Type, acme.ProblemTypeNamespace) + ": " + refusal.Detail
		cure = cmp.Or(cures[refusal.Type], cure)
		if strings.Contains(refusal.Detail, "/unpause") { // Let's Encrypt reports it as a rate limit, but no wait ends it
			cure = curePause
		}
	} else if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		failure, cure = "the directory is not trusted: "+untrusted.Err.Error(), cureTrust
	} else if request, ok := errors.AsType[*url.Error](err); ok {
		failure, cure = "the authority does not respond: "+request.Err.Error(), cureReach
	}
	// A record takes only valid UTF-8.
	failure = strings.ToValidUTF8(strings.Join(strings.Fields(failure), " "), "?")
	return failure, strings.ReplaceAll(cure, "NAME", name)
}
