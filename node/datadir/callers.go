package datadir

import "encoding"

const callersFile = "callers.json"

type storedCallers struct {
	Version int    `json:"version"`
	Report  []byte `json:"report"`
}

// ReadCallers decodes what WriteCallers has stored. If there is no such file, it leaves report unchanged.
func (d *Dir) ReadCallers(report encoding.BinaryUnmarshaler) error {
	var stored storedCallers
	if found, err := d.read(callersFile, &stored); !found {
		return err
	}
	return report.UnmarshalBinary(stored.Report)
}

// WriteCallers stores the table of recent callers for the next start.
func (d *Dir) WriteCallers(report encoding.BinaryMarshaler) error {
	data, err := report.MarshalBinary()
	if err != nil {
		return err
	}
	return d.write(callersFile, &storedCallers{Version: 1, Report: data})
}
