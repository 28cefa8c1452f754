package lastmile

import (
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// issuer takes a second to attest, and its credentials last 100 seconds.
type issuer struct {
	attester
	attempts int
	refusal  *Error
}

func newIssuer() *issuer {
	i := &issuer{}
	i.attest = func(context.Context) (string, time.Duration, *Error) {
		i.attempts++
		time.Sleep(time.Second)
		return fmt.Sprint(i.attempts), 100 * time.Second, i.refusal
	}
	return i
}

func (i *issuer) want(t *testing.T, credential string, wait time.Duration) {
	t.Helper()
	started := time.Now()
	if got, err := i.get(t.Context()); got != credential || time.Since(started) != wait {
		t.Fatalf("got %q and %v after %v, want %q after %v", got, err, time.Since(started), credential, wait)
	}
}

func TestRenewalNeitherStallsNorFailsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer()
		i.want(t, "1", time.Second)
		time.Sleep(50 * time.Second)
		i.want(t, "1", 0)
		time.Sleep(2 * time.Second)
		i.want(t, "2", 0)

		i.refusal = refused("EVIDENCE_EXPIRED", PerformedNo)
		time.Sleep(50 * time.Second)
		i.want(t, "2", 0)
		time.Sleep(2 * time.Second)
		i.want(t, "2", 0)
		time.Sleep(50 * time.Second)
		i.want(t, "", time.Second)
		// The refusal is cached.
		i.want(t, "", 0)
	})
}

func TestOnlyTheRejectedCredentialIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer()
		i.want(t, "1", time.Second)
		if i.afterFailure("1", refused("CREDENTIAL_FROZEN", PerformedNo)).transient {
			t.Error("a freeze is retried")
		}
		if !i.afterFailure("1", refused("CREDENTIAL_REVOKED", PerformedNo)).transient {
			t.Error("a revocation is not retried")
		}
		i.want(t, "2", time.Second)
		i.afterFailure("1", refused("CREDENTIAL_REVOKED", PerformedNo))
		i.want(t, "2", 0)
	})
}

func TestOtherSecretIsNeitherSentNorQuoted(t *testing.T) {
	s := newSite(t)
	for _, secret := range []string{"hunter2", "hunter2.hunter2.hunter2"} {
		s.write("token", []byte(secret))
		if _, err := readJWT(fileLocation(s.directory, "token")); err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("got %v", err)
		}
	}
}

func TestKeySignatureIsES256(t *testing.T) {
	message := []byte("lastmile-attest-v1")
	key := must(ownKey(nil))
	raw := must(signES256(key, message))
	digest := sha256.Sum256(message)
	if !ecdsa.Verify(&key.PublicKey, digest[:], new(big.Int).SetBytes(raw[:32]), new(big.Int).SetBytes(raw[32:])) {
		t.Error("does not verify")
	}
}

func TestRateLimitedAttestationWaitsForTheRefill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := newIssuer()
		i.refusal = refused("RATE_LIMITED", PerformedNo, "retry_after", "30s")
		i.want(t, "", time.Second)
		i.refusal = nil
		time.Sleep(28 * time.Second)
		if _, err := i.get(t.Context()); err == nil || err.RetryAfter != 2*time.Second {
			t.Fatalf("got %#v", err)
		}
		time.Sleep(2 * time.Second)
		i.want(t, "2", time.Second)
	})
}
