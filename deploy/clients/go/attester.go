package lastmile

import (
	"context"
	"sync"
	"time"
)

const (
	// Calls share an attestation, so their deadlines do not apply to it.
	attestTimeout = 15 * time.Second
	// A failed attestation is not repeated for this long.
	rejectionPause = time.Second
	outagePause    = 50 * time.Millisecond
)

// attester keeps the credential of one connection. The first call after half of its lifetime starts a renewal and
// proceeds with the old one, so an idle client does nothing.
type attester struct {
	attest func(context.Context) (credential string, lifetime time.Duration, err *Error)

	mu          sync.Mutex
	credential  string
	usableUntil time.Time
	attestAt    time.Time
	// running is closed when the running attestation ends. It is nil if there is none.
	running chan struct{}
	failure *Error
}

// get returns a valid credential.
func (a *attester) get(ctx context.Context) (string, *Error) {
	if running := a.startIfDue(); running != nil {
		select {
		case <-running:
		case <-ctx.Done():
			return "", interrupted(ctx, PerformedNo)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Now().Before(a.usableUntil) {
		return a.credential, nil
	}
	if a.failure == nil {
		return "", unsent(ReasonCredentialExpired, "the credential expired before it could be used").asTransient()
	}
	failure := *a.failure
	if failure.RetryAfter > 0 {
		// Part of the wait has passed since the broker's answer.
		failure.RetryAfter = max(time.Until(a.attestAt), time.Millisecond)
	}
	return "", &failure
}

// startIfDue returns the attestation that the call must wait for, if any.
func (a *attester) startIfDue() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if a.running == nil && !now.Before(a.attestAt) {
		a.running = make(chan struct{})
		go a.renew()
	}
	if now.Before(a.usableUntil) {
		return nil
	}
	return a.running
}

func (a *attester) renew() {
	ctx, cancel := context.WithTimeout(context.Background(), attestTimeout)
	defer cancel()
	started := time.Now()
	credential, lifetime, err := a.attest(ctx)

	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.running)
	a.running = nil
	a.failure = nil
	if err == nil {
		a.credential = credential
		a.usableUntil = started.Add(lifetime / 100 * 95)
		a.attestAt = started.Add(lifetime / 2)
		return
	}
	// The waiting calls were never sent.
	a.failure = err.with(PerformedNo)
	switch err.Reason {
	case ReasonDeadlineExceeded, ReasonCancelled, ReasonEvidenceChallengeInvalid, ReasonEvidenceUnverifiable:
		a.failure.transient = true
	}
	pause := rejectionPause
	if left := time.Until(a.usableUntil); left > 0 {
		pause = max(pause, left/8)
	} else if a.failure.transient {
		pause = outagePause
	}
	a.attestAt = time.Now().Add(max(pause, err.RetryAfter))
}

// afterFailure discards a credential that the broker no longer accepts, and returns the attempt's error.
func (a *attester) afterFailure(credential string, err *Error) *Error {
	switch err.Reason {
	case ReasonCredentialMissing, ReasonCredentialInvalid, ReasonCredentialExpired, ReasonCredentialRevoked, ReasonCredentialWrongHolder:
	default:
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	// When several calls are rejected together, the later ones must not discard the new credential.
	if credential == a.credential {
		a.credential = ""
		a.usableUntil = time.Time{}
		a.attestAt = time.Time{}
	}
	return err.asTransient()
}
