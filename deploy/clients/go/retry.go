package lastmile

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	baseBackoff = 20 * time.Millisecond
	maxBackoff  = time.Second
	// A broker ends a wait at most 2 s before the deadline. With more time left, its own max_deadline ended it.
	resumeMargin = 2500 * time.Millisecond
)

// retrier holds what one call remembers between its attempts.
type retrier struct {
	// idempotent is true if an attempt that may have run can be repeated.
	idempotent       bool
	waitsForApproval bool

	retries    int
	mayHaveRun bool
	hasResumed bool
}

// run repeats attempt until it succeeds, its error is permanent, or the next one would start after the deadline,
// which ctx must have.
func (r *retrier) run(ctx context.Context, attempt func(context.Context) *Error) *Error {
	deadline, _ := ctx.Deadline()
	var previous *Error
	for ctx.Err() == nil {
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		// An outage must not appear as DEADLINE_EXCEEDED only because jitter started a retry just before the deadline.
		if previous != nil && err.Reason == ReasonDeadlineExceeded && err.Performed == PerformedNo && ctx.Err() != nil {
			return r.report(previous)
		}
		if !r.mayRetry(err, time.Until(deadline)) {
			return r.report(err)
		}
		wait := err.RetryAfter + rand.N(min(maxBackoff, baseBackoff<<min(r.retries, 10)))
		if wait >= time.Until(deadline) {
			return r.report(err)
		}
		r.retries++
		r.mayHaveRun = r.mayHaveRun || err.Performed != PerformedNo
		previous = err
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	return r.report(interrupted(ctx, PerformedNo))
}

func (r *retrier) mayRetry(err *Error, left time.Duration) bool {
	// The approval was rejected or withdrawn between two attempts. Another one would ask the approvers again.
	if r.hasResumed && err.Metadata["cooldown"] != "" {
		return false
	}
	if err.Performed != PerformedNo && !r.idempotent {
		return false
	}
	if !r.waitsForApproval || err.Reason == ReasonRateLimited {
		return err.transient
	}
	r.hasResumed = true
	isOpen := err.Reason == ReasonApprovalRequired && err.Metadata["state"] == "open"
	if isOpen {
		r.retries = 0
	}
	isCutShort := isOpen || err.Reason == ReasonDeadlineExceeded || err.Reason == ReasonCancelled
	return err.transient || (isCutShort && left > resumeMargin)
}

// report returns the call's error, which never says "no" if an earlier attempt may have used the key.
func (r *retrier) report(err *Error) *Error {
	if r.mayHaveRun && err.Performed == PerformedNo {
		return err.with(PerformedUnknown)
	}
	return err.with(err.Performed)
}
