package state

// KeysRoom returns how many bytes of a tenant's room its API keys may fill. So after a leak, a user can still replace the keys.
// It is part of the rules.
func KeysRoom(maxTenantBytes int64) int64 { return maxTenantBytes / 2 }
