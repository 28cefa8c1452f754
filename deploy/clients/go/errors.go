package lastmile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Performed says whether a failed call used the key.
type Performed string

// The values of [Performed]. With PerformedYes, the result was withheld.
const (
	PerformedNo      Performed = "no"
	PerformedUnknown Performed = "unknown"
	PerformedYes     Performed = "yes"
)

// Error is the type of every error that this package returns. Match on Reason, never on Message.
type Error struct {
	// Reason is one of the Reason constants, such as [ReasonPolicyDenied].
	Reason    string
	Performed Performed
	// RetryAfter is the time until a rate limit refills. It is 0 for other errors and for an exhausted budget.
	RetryAfter time.Duration
	// Metadata has the broker's details, such as "approval", and "entry" for the refusal's audit log entry.
	Metadata map[string]string
	Message  string

	// transient is true if another attempt may succeed.
	transient bool
}

func (e *Error) Error() string {
	return fmt.Sprintf("lastmile: %s (performed: %s): %s", e.Reason, e.Performed, e.Message)
}

// Is makes DEADLINE_EXCEEDED and CANCELLED match the errors of package context.
func (e *Error) Is(target error) bool {
	switch e.Reason {
	case ReasonDeadlineExceeded:
		return target == context.DeadlineExceeded
	case ReasonCancelled:
		return target == context.Canceled
	}
	return false
}

// with returns a copy, because concurrent calls share the errors of a connection and of an attestation.
func (e *Error) with(performed Performed) *Error {
	other := *e
	other.Performed = performed
	other.Metadata = maps.Clone(e.Metadata)
	return &other
}

func (e *Error) asTransient() *Error {
	other := *e
	other.transient = true
	return &other
}

// explainDenial adds to a POLICY_DENIED the operation that call needs. It returns other errors, and nil, unchanged.
func explainDenial(err error, call, operation string) error {
	denial, ok := errors.AsType[*Error](err)
	if !ok || denial.Reason != ReasonPolicyDenied {
		return err
	}
	explained := denial.with(denial.Performed)
	explained.Message += "; " + call + " needs the operation " + operation
	return explained
}

// unsent returns the error of a request that did not reach a broker.
func unsent(reason, format string, args ...any) *Error {
	return &Error{Reason: reason, Performed: PerformedNo, Message: fmt.Sprintf(format, args...)}
}

// withheld returns the error of a call whose key use succeeded, but whose result must not be used.
func withheld(reason, format string, args ...any) *Error {
	return unsent(reason, format, args...).with(PerformedYes)
}

func invalid(format string, args ...any) *Error {
	return unsent(ReasonRequestInvalid, format, args...)
}

func unreachable(format string, args ...any) *Error {
	return unsent(ReasonBrokerUnreachable, format, args...).asTransient()
}

// connectionLost returns the error of a request whose connection or stream broke.
func connectionLost(cause string, performed Performed) *Error {
	err := unreachable("the connection to the broker broke: %s", cause).with(performed)
	if performed != PerformedNo {
		err.Reason = ReasonConnectionLost
	}
	return err
}

// interrupted returns the error of a call that was cancelled or whose deadline has passed.
func interrupted(ctx context.Context, performed Performed) *Error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &Error{Reason: ReasonCancelled, Performed: performed, Message: "the caller cancelled the call"}
	}
	return &Error{Reason: ReasonDeadlineExceeded, Performed: performed, Message: "no answer before the deadline"}
}

// fromStatus converts a gRPC status. performed applies if gRPC made the status itself, so that it has no ErrorInfo.
func fromStatus(ctx context.Context, failure *status.Status, performed Performed) *Error {
	if info := detail[*errdetails.ErrorInfo](failure); info.GetDomain() == "lastmile" {
		return fromBroker(info, detail[*errdetails.RequestInfo](failure), failure.Message())
	}
	if ctx.Err() != nil {
		return interrupted(ctx, performed)
	}
	switch failure.Code() {
	case codes.DeadlineExceeded:
		return interrupted(ctx, performed)
	case codes.Unavailable, codes.Canceled:
		return connectionLost(failure.Message(), performed)
	case codes.Unimplemented:
		return unsent(ReasonProtocolMismatch, "the server does not know this method: check that target is a workload listener")
	}
	return &Error{Reason: ReasonInternal, Performed: performed, Message: failure.Message()}
}

// detail returns the status's first detail of type T, or nil.
func detail[T any](failure *status.Status) (none T) {
	for _, each := range failure.Details() {
		if found, ok := each.(T); ok {
			return found
		}
	}
	return none
}

func fromBroker(info *errdetails.ErrorInfo, logged *errdetails.RequestInfo, message string) *Error {
	err := &Error{Reason: info.Reason, Performed: PerformedUnknown, Metadata: map[string]string{}, Message: message}
	maps.Copy(err.Metadata, info.Metadata)
	if logged != nil {
		err.Metadata["entry"] = logged.RequestId
	}
	if said := Performed(info.Metadata["performed"]); said == PerformedNo || said == PerformedYes {
		err.Performed = said
	}
	delete(err.Metadata, "performed")
	switch err.Reason {
	case ReasonBusy, ReasonTokenUnreachable, ReasonAuditUnavailable, ReasonStateUnavailable:
		err.transient = true
	case ReasonApprovalRequired:
		err.transient = err.Metadata["ask_again"] == "true"
	case ReasonRateLimited:
		if wait, malformed := time.ParseDuration(err.Metadata["retry_after"]); malformed == nil {
			err.RetryAfter = wait
			err.transient = err.Performed == PerformedNo
		}
	case ReasonPolicyDenied:
		if needs := err.Metadata["needs"]; needs != "" {
			err.Message += "; this library cannot supply " + needs + ", but lastmile-agent can"
		}
	}
	return err
}
