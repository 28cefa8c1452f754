package lastmile

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func refused(reason string, performed Performed, pairs ...string) *Error {
	return fromStatus(context.Background(), refusal(reason, performed, pairs...), PerformedUnknown)
}

func TestRetries(t *testing.T) {
	lost := connectionLost("reset", PerformedUnknown)
	open := refused("APPROVAL_REQUIRED", PerformedNo, "state", "open")
	limit := func(after string, pairs ...string) *Error {
		return refused("RATE_LIMITED", PerformedNo, append(pairs, "retry_after", after)...)
	}
	plain := retrier{idempotent: true}
	waiting := retrier{idempotent: true, waitsForApproval: true}
	// Attempts after the listed failures succeed. An empty reason is a success.
	for name, c := range map[string]struct {
		retrier   retrier
		failures  []*Error
		reason    string
		performed Performed
		atLeast   time.Duration
	}{
		"transient errors":       {plain, []*Error{lost, refused("BUSY", PerformedNo), unreachable("down")}, "", "", 0},
		"a denial":               {plain, []*Error{refused("POLICY_DENIED", PerformedNo)}, "POLICY_DENIED", PerformedNo, 0},
		"a denial after a loss":  {plain, []*Error{lost, refused("POLICY_DENIED", PerformedNo)}, "POLICY_DENIED", PerformedUnknown, 0},
		"a charged retry":        {retrier{}, []*Error{unreachable("down"), lost}, "CONNECTION_LOST", PerformedUnknown, 0},
		"a limit that refills":   {plain, []*Error{limit("3.5s")}, "", "", 3500 * time.Millisecond},
		"a limit that is late":   {plain, []*Error{limit("6s")}, "RATE_LIMITED", PerformedNo, 0},
		"an exhausted budget":    {plain, []*Error{refused("RATE_LIMITED", PerformedNo)}, "RATE_LIMITED", PerformedNo, 0},
		"an unknown performed":   {plain, []*Error{refused("INTERNAL", "maybe")}, "INTERNAL", PerformedUnknown, 0},
		"an approval":            {plain, []*Error{open}, "APPROVAL_REQUIRED", PerformedNo, 0},
		"a wait that is cut":     {waiting, []*Error{open, lost, refused("DEADLINE_EXCEEDED", PerformedNo), open}, "", "", 0},
		"a wait near its end":    {waiting, []*Error{limit("3s"), open}, "APPROVAL_REQUIRED", PerformedNo, 0},
		"a rejection in between": {waiting, []*Error{open, limit("1s", "cooldown", "rejected")}, "RATE_LIMITED", PerformedNo, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				left := append(c.failures, nil)
				err := c.retrier.run(within(t, defaultTimeout), func(context.Context) (next *Error) {
					next, left = left[0], left[1:]
					return next
				})
				if c.reason != "" {
					wantError(t, err, c.reason, c.performed)
				} else if err != nil || time.Since(started) < c.atLeast {
					t.Errorf("got %v after %v", err, time.Since(started))
				}
			})
		})
	}
}

func TestOutageIsReportedAlthoughTheLastRetryTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		started := time.Now()
		r := &retrier{}
		err := r.run(within(t, defaultTimeout), func(ctx context.Context) *Error {
			if r.retries < 3 {
				return unreachable("down")
			}
			<-ctx.Done()
			return interrupted(ctx, PerformedNo)
		})
		wantError(t, err, "BROKER_UNREACHABLE", PerformedNo)
		if time.Since(started) != defaultTimeout {
			t.Errorf("took %v", time.Since(started))
		}
	})
}

func TestCancellationEndsTheRetries(t *testing.T) {
	ctx, cancel := context.WithCancel(patient(t))
	err := (&retrier{idempotent: true}).run(ctx, func(context.Context) *Error {
		cancel()
		return connectionLost("reset", PerformedUnknown)
	})
	if !errors.Is(wantError(t, err, "CANCELLED", PerformedUnknown), context.Canceled) {
		t.Error("does not match context.Canceled")
	}
}
