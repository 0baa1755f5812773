package issuer

import (
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"math/big"
	"slices"
	"testing"

	"github.com/golang-jwt/jwt/v5"
)

func TestRS256_AgreesWithTheLibrary(t *testing.T) {
	t.Parallel()
	private, err := rsa.GenerateKey(rand.Reader, 2050) // so that a signature plus the modulus has the same length
	if err != nil {
		t.Fatal(err)
	}
	const text = "header.claims"
	prepared := prepareRS256(&private.PublicKey)
	check := func(name string, signature []byte, want bool) {
		t.Helper()
		library := jwt.SigningMethodRS256.Verify(text, signature, &private.PublicKey) == nil
		if got := prepared.verifies([]byte(text), signature); got != want || library != want {
			t.Errorf("%s: verifies %v, the library %v, want %v", name, got, library, want)
		}
	}
	sign := func(method jwt.SigningMethod, text string) []byte {
		signature, err := method.Sign(text, private)
		if err != nil {
			t.Fatal(err)
		}
		return signature
	}
	whole := func(n *big.Int) []byte { return n.FillBytes(make([]byte, private.Size())) }
	good := sign(jwt.SigningMethodRS256, text)
	number := new(big.Int).SetBytes(good)
	check("valid", good, true)
	for name, signature := range map[string][]byte{
		"empty": nil, "short": good[1:], "zero in front": append([]byte{0}, good...), "zero behind": append(slices.Clone(good), 0),
		"0": whole(big.NewInt(0)), "1": whole(big.NewInt(1)), "the modulus": whole(private.N),
		"plus the modulus": whole(new(big.Int).Add(number, private.N)), "negated": whole(new(big.Int).Sub(private.N, number)),
		"other text": sign(jwt.SigningMethodRS256, text+"x"), "RS384": sign(jwt.SigningMethodRS384, text), "PS256": sign(jwt.SigningMethodPS256, text),
	} {
		check(name, signature, false)
	}
	// The known forgeries of RSA signatures use a byte of the encoding that the verifier does not look at.
	encoded := whole(new(big.Int).Exp(number, big.NewInt(usualExponent), private.N))
	for i := range encoded {
		wrong := slices.Clone(encoded)
		wrong[i] ^= 1
		check(fmt.Sprint("byte ", i), whole(new(big.Int).Exp(new(big.Int).SetBytes(wrong), private.D, private.N)), false)
	}
	for _, unusual := range []rsa.PublicKey{{N: private.N, E: 3}, {N: new(big.Int).Lsh(private.N, 1), E: usualExponent}, {N: big.NewInt(77), E: usualExponent}} {
		if prepareRS256(&unusual) != nil {
			t.Errorf("a key of %d bits with exponent %d is not left to the library", unusual.N.BitLen(), unusual.E)
		}
	}
}
