package quota

import (
	"encoding/base32"
	"strings"

	"sluice/limiter/quota/balance"
)

// idEncoding has the alphabet of the API's other ids. Texts sort like their bytes.
var idEncoding = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)

// FormatBalanceID returns the id by which users know a balance.
func FormatBalanceID(id ID) string { return string(AppendBalanceID(nil, id)) }

// AppendBalanceID appends the result of FormatBalanceID.
func AppendBalanceID(b []byte, id ID) []byte {
	return idEncoding.AppendEncode(append(b, "bal_"...), id[:20])
}

// FormatGrantID returns the id by which users know a grant.
func FormatGrantID(id balance.GrantID) string { return "grt_" + idEncoding.EncodeToString(id[:]) }

// FormatHoldID returns the id by which users know a hold.
func FormatHoldID(id HoldID) string { return "hld_" + idEncoding.EncodeToString(id[:]) }

// ParseBalanceID is the inverse of FormatBalanceID.
func ParseBalanceID(text string) (ID, bool) {
	id := ID{20: byte(BalanceAlgorithm)}
	decodeID(id[:20], text)
	return id, FormatBalanceID(id) == text
}

// ParseGrantID is the inverse of FormatGrantID.
func ParseGrantID(text string) (id balance.GrantID, ok bool) {
	decodeID(id[:], text)
	return id, FormatGrantID(id) == text
}

// ParseHoldID is the inverse of FormatHoldID.
func ParseHoldID(text string) (id HoldID, ok bool) {
	decodeID(id[:], text)
	return id, FormatHoldID(id) == text
}

// decodeID decodes what it can. The caller detects errors by formatting the result again.
func decodeID(id []byte, text string) {
	_, text, _ = strings.Cut(text, "_")
	decoded, _ := idEncoding.DecodeString(text)
	copy(id, decoded)
}
