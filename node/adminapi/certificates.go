package adminapi

import "time"

// RenewCertificate orders a certificate now, and waits for the outcome.
var RenewCertificate = post[CertificateRenewal, Domain]("/v1/certificates/renew", Operate)

// CertificateRenewal names one of http.acme.domains.
type CertificateRenewal struct {
	Name string `json:"name"`
}

// Domain describes the certificate of one of http.acme.domains.
type Domain struct {
	Name        string     `json:"name"`
	Directory   string     `json:"directory"`
	ExpiresAt   *time.Time `json:"expires_at"` // nil until the first certificate arrives
	NextOrderAt time.Time  `json:"next_order_at"`
	WaitsFor    string     `json:"waits_for"` // until when nothing is ordered, for people; "" if orders are possible
	Overdue     bool       `json:"overdue"`
	Error       string     `json:"error"` // why the last order failed; "" if it succeeded
	Cure        string     `json:"cure"`
}
