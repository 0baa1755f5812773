package datadir

import "sluice/raftfsm/state"

const certificatesFile = "certificates.json"

type certificates struct {
	Version int                 `json:"version"`
	Records []state.Certificate `json:"records"`
}

// Certificates returns what [Dir.SetCertificates] has stored, or nil.
func (d *Dir) Certificates() ([]state.Certificate, error) {
	var stored certificates
	_, err := d.read(certificatesFile, &stored)
	return stored.Records, err
}

// SetCertificates stores a copy of the replicated certificates. Their keys stay sealed.
func (d *Dir) SetCertificates(records []state.Certificate) error {
	return d.write(certificatesFile, &certificates{Version: 1, Records: records})
}
