package record

// SecretSeries names the secrets of a key that rotates itself, of which each may have been obtained with the one before.
type SecretSeries struct {
	KeyID  string `cbor:"1,keyasint"`
	Number uint64 `cbor:"2,keyasint"`
}

// SeriesOfSecret returns where the SecretSeries of a replaced secret is stored.
func SeriesOfSecret(hash []byte) []byte { return EarlierSecret.Key("h" + string(hash)) }

// SeriesOfKey returns where a key's present SecretSeries is stored.
func SeriesOfKey(id string) []byte { return EarlierSecret.Key("k" + id) }

// KeyOfEarlierSecret returns the id of the key whose present secret may have been obtained with the secret of this hash, or "".
func (v *View) KeyOfEarlierSecret(hash [32]byte) (id string, err error) {
	err = v.read(func(r Reading) error {
		series, err := find[SecretSeries](r, SeriesOfSecret(hash[:]))
		if series == nil || err != nil {
			return err
		}
		present, err := find[SecretSeries](r, SeriesOfKey(series.KeyID))
		if present != nil && *present == *series {
			id = series.KeyID
		}
		return err
	})
	return id, err
}
