package record

// QuotaKey returns the store's key for a key of package quota.
func QuotaKey(key []byte) []byte { return Quota.Key(string(key)) }

// Quota returns the value of a key of package quota, or nil.
func (v *View) Quota(key []byte) (value []byte, err error) {
	err = v.read(func(r Reading) error {
		value, err = r.Get(QuotaKey(key))
		return err
	})
	return value, err
}
